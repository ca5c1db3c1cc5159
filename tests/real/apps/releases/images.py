"""The images of the generated projects: the application's, and two databases whose data is prepared once.

To Argosy the databases look like the official images: they have the same names, variables, volumes and clients.
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from pathlib import Path

from ...network.machine import Machine
from .. import stock_images
from ..stock_images import Image

PASSWORD = "correct-horse"
#: The name of the database, and of the application's account.
NAME = "shop"

APPLICATION = Image(
    "shop:1",
    "python3-minimal libpython3-stdlib python3-psycopg2 python3-mysqldb postgresql-client-15 mariadb-client-core",
    {"Cmd": ["sh"], "Env": ["PATH=/usr/bin:/usr/lib/postgresql/15/bin"]},
)
POSTGRES = replace(
    stock_images.POSTGRES,
    entrypoint="""
if [ "$1" = postgres ] && [ ! -s "$PGDATA/PG_VERSION" ]; then cp -a /prepared/. "$PGDATA"; fi"""
    + stock_images.POSTGRES.entrypoint,
)
MARIADB = Image(
    "mariadb:10.11",
    "mariadb-server-core mariadb-server mariadb-client-core gosu bash",
    {
        "Cmd": ["mariadbd"],
        "Env": ["PATH=/usr/sbin:/usr/bin", "MARIADB_VERSION=1:10.11"],
        "Volumes": {"/var/lib/mysql": {}},
        "ExposedPorts": {"3306/tcp": {}},
    },
    "mysql",
    ("var/lib/mysql", "run/mysqld"),
    """
[ "$1" = mariadbd ] || exec "$@"
[ -d /var/lib/mysql/mysql ] || cp -a /prepared/. /var/lib/mysql
exec gosu mysql "$@"
""",
)

#: Both versions of the application find these tables. ``migration`` says how far the migration has come.
_TABLES = """
create table posts (id integer);
insert into posts values (1);
create table jobs (id integer);
create table batches (id integer);
create table migration (state varchar(10));
insert into migration values ('none');
"""
_PREPARE_POSTGRES = f"""
mkdir /prepared && chown postgres /prepared
export PGDATA=/prepared
echo {PASSWORD} > /tmp/password
gosu postgres initdb --no-sync -E UTF8 --locale=C --wal-segsize=1 --username={NAME} --pwfile=/tmp/password
echo "host all all all scram-sha-256" >> /prepared/pg_hba.conf
printf '%s\\n' "listen_addresses = '*'" "shared_buffers = 16MB" "fsync = off" >> /prepared/postgresql.conf
echo "create database {NAME}" | gosu postgres postgres --single -c exit_on_error=on postgres
echo "{_TABLES}" | gosu postgres postgres --single -c exit_on_error=on {NAME}
"""
_PREPARE_MARIADB = f"""
cat > /etc/mysql/my.cnf <<END
[client]
socket = /run/mysqld/mysqld.sock
[mariadbd]
socket = /run/mysqld/mysqld.sock
datadir = /var/lib/mysql
skip-name-resolve
innodb-log-file-size = 4M
innodb-buffer-pool-size = 16M
innodb-flush-log-at-trx-commit = 0
innodb-use-native-aio = 0
END
mariadb-install-db --user=mysql --datadir=/prepared --force --skip-test-db
gosu mysql mariadbd --bootstrap --datadir=/prepared <<END
flush privileges;
alter user root@localhost identified by '{PASSWORD}';
create database {NAME};
create user {NAME}@'%' identified by '{PASSWORD}';
grant all on {NAME}.* to {NAME}@'%';
grant file on *.* to {NAME}@'%';
use {NAME};
{_TABLES}
END
"""
#: With compiled modules, a start takes a fraction of the CPU time.
_PREPARE_APPLICATION = f"""
cat > /shop.py <<'END'
{(Path(__file__).parents[1] / "projects/generated/shop.py").read_text()}
END
python3 -c 'import contextlib, MySQLdb.converters, MySQLdb.cursors, pathlib, psycopg2, queue, socketserver, subprocess'
"""


def load(machine: Machine) -> None:
    """Give all images to a machine's engine."""
    stock_images.load(machine.engine(), APPLICATION, POSTGRES, MARIADB)
    _prepare(machine, APPLICATION, _PREPARE_APPLICATION)
    _prepare(machine, POSTGRES, _PREPARE_POSTGRES)
    _prepare(machine, MARIADB, _PREPARE_MARIADB)


def _prepare(machine: Machine, image: Image, script: str) -> None:
    """Run a script in a container, and make the result the image of that name."""
    machine.ok("docker", "run", "--name=preparation", "--network=none", image.name, "sh", "-ec", script)
    repository, tag = image.name.split(":")
    with closing(machine.engine()) as engine:
        engine.commit("preparation", repository, tag, conf={"Cmd": image.config["Cmd"]})
        engine.remove_container("preparation", v=True)
