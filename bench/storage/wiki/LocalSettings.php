<?php
// Anybody may edit and upload, so this is only for tests.
$wgSitename = "Handbook";
$wgServer = "http://wiki.test";
$wgScriptPath = "";
$wgDBtype = "mysql";
$wgDBserver = "database";
$wgDBname = "wiki";
$wgDBuser = "wiki";
$wgSecretKey = "only-for-tests";
$wgEnableUploads = true;
$wgHashedUploadDirectory = false;
$wgFileExtensions[] = "dat";
$wgVerifyMimeType = false;
$wgGroupPermissions["*"]["upload"] = true;
$wgRateLimits = [];
$wgJobRunRate = 0;
$wgPingback = false;
$wgUseInstantCommons = false;
$wgEnableEmail = false;
$wgCacheDirectory = "/tmp/cache";
$wgDebugLogGroups = [];
$wgDBerrorLog = false;
if (PHP_SAPI !== "cli") {
    header("X-Wiki-Version: " . MW_VERSION);
}
