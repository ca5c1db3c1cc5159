"""The memory limits that ``doctor`` suggests leave room for the sizes in a service's settings."""

from __future__ import annotations

import pytest

from argosy_core.rules.memory_settings import read
from argosy_core.rules.troubles.applications import overrides

MIB = 2**20
DAY_S = 86_400


@pytest.mark.parametrize(
    ("command", "variables", "size_mib"),
    [
        ("redis-server --maxmemory 600mb --maxmemory-samples 5", {}, 600),
        ("redis-server --maxmemory 629145600", {}, 600),
        ("sh -c redis-server --maxmemory '${CACHE}'", {"CACHE": "1GB"}, 1024),
        ("redis-server --maxmemory 0", {}, 0),
        ("redis-stack-server", {"REDIS_ARGS": "--maxmemory 2gb"}, 2048),
        ("gunicorn shop", {"REDIS_MAXMEMORY": "2gb"}, 0),
        ("postgres -c shared_buffers=16384", {}, 128),
        ("postgres --shared-buffers='1.5 GB'", {}, 1536),
        ("--innodb-buffer-pool-size=4G", {}, 4096),
        ("mongod --wiredTigerCacheSizeGB 0.25", {}, 256),
        ("memcached -m 2048 -t 4", {}, 2048),
        ("curl -m 2048", {}, 0),
        ("java -Xmx4g -Xmx1g -jar a.jar", {"JAVA_TOOL_OPTIONS": "-Xmx8g"}, 1024),
        ("", {"ES_JAVA_OPTS": "-Xms512m -Xmx3G"}, 3072),
        ("node --max-old-space-size=4096 main.js", {}, 4096),
        ("", {"GOMEMLIMIT": "900MiB"}, 900),
    ],
)
def test_a_named_size_gives_a_new_service_a_limit_well_above_it(command, variables, size_mib):
    settings = read(command.split(), variables)
    assert sum(settings.main_sizes.values()) == size_mib * MIB
    assert overrides.knows_needs(300, settings) == bool(size_mib)
    assert limit_mib(3, settings) > 2 * size_mib


@pytest.mark.parametrize(("variables", "share"), [({}, 0.25), ({"JDK_JAVA_OPTIONS": "-XX:MaxRAMPercentage=10"}, 0.1)])
def test_the_heap_of_a_jvm_can_double(variables, share):
    settings = read(["/opt/java/bin/java", "Index"], variables | {"MAVEN_OPTS": "-Xmx64m"})
    assert not overrides.knows_needs(300, settings) and overrides.knows_needs(DAY_S, settings)
    assert limit_mib(660, settings) * share >= 2 * 660


def test_an_unknown_setting_raises_a_limit_but_gives_none():
    settings = read(["php-fpm"], {"PHP_MEMORY_LIMIT": "2G"})
    assert not overrides.knows_needs(300, settings) and limit_mib(50, settings) > 2048


@pytest.mark.parametrize(
    ("image", "is_read"),
    [("mariadb:11", False), (f"docker.io/library/nginx:1@sha256:{'0' * 64}", False), ("mongo-express", True)],
)
def test_a_shared_file_of_variables_gives_a_database_no_heap(image, is_read):
    settings = read([], {"NODE_OPTIONS": "--max-old-space-size=256", "JAVA_OPTS": "-Xmx1g"}, image)
    assert overrides.knows_needs(300, settings) == is_read


def limit_mib(peak_mib, settings) -> int:
    line = overrides.memory_limit(peak_mib * MIB, DAY_S, 0, False, False, settings)[-1]
    return int(line.removeprefix("mem_limit: ").removesuffix("m"))
