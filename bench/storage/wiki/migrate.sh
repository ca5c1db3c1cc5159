set -e
if php -r 'exit((new mysqli("database", "wiki"))->query("SHOW DATABASES LIKE \"wiki\"")->num_rows);'; then
    MW_CONFIG_FILE=/tmp/none.php php maintenance/install.php --confpath /tmp --dbserver database --dbname wiki \
        --dbuser wiki --server http://wiki.test --scriptpath "" --pass only-for-tests Handbook Admin
else
    php maintenance/update.php --quick --skip-external-dependencies
fi
