"""The program of every service of a generated project. Its argument is the service's name.

The variables are the project's choices, which ``tests/sim/releases/projects.py`` describes.
"""

import os
import queue
import subprocess
import sys
import threading
import time
from contextlib import closing
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer

SERVICE = sys.argv[1]
VERSION = os.environ["VERSION"]
SECONDS = float(os.environ["MIGRATION_S"])
PASSWORD = os.environ["DATABASE_PASSWORD"]
IS_POSTGRES = os.environ["ENGINE"] == "postgres"
POOL_SIZE = 5
#: The numbers of two advisory locks.
MIGRATION_LOCK = 1
SCHEDULER_LOCK = 2

if IS_POSTGRES:
    import psycopg2 as driver
else:
    import MySQLdb as driver

is_up = threading.Event()
#: The connections for pages. None stands for one that is not open yet.
pool = queue.LifoQueue()


def chose(choice, *values):
    return os.environ[choice] in values


def say(text):
    print(text, flush=True)


def connect(password=PASSWORD):
    if not IS_POSTGRES:
        return driver.connect(host="db", user="shop", password=password, database="shop", autocommit=True)
    connection = driver.connect(host="db", user="shop", password=password, dbname="shop")
    connection.autocommit = True
    return connection


def run(connection, statement):
    cursor = connection.cursor()
    cursor.execute(statement)
    return cursor


def state_of_migration(connection):
    """Return "none", "begun", "altered" or "done"."""
    return run(connection, "select state from migration").fetchone()[0]


def sleep_for_ever():
    threading.Event().wait()


# -- the migration -------------------------------------------------------------------------


def steps(pause_s):
    """Count for as long as the migration lasts. The clock ends it, so a slow machine does not prolong it."""
    end = time.monotonic() + SECONDS
    number = 0
    while time.monotonic() < end:
        number += 1
        yield number
        time.sleep(pause_s)


def send_statement(connection):
    slow_value = f"(select 1 from pg_sleep({SECONDS}))" if IS_POSTGRES else f"sleep({SECONDS})"
    run(connection, f"insert into batches values ({slow_value})")


def send_statement_with_notices(connection):
    step = "raise notice 'batch %', n; insert into batches values (n); perform pg_sleep(1);"
    run(connection, f"do $$ begin for n in 1..{SECONDS:.0f} loop {step} end loop; end $$")


def send_statement_with_progress(connection):
    """MariaDB reports the progress of LOAD DATA as that of ALTER TABLE, but only the former can sleep between rows.

    It looks at the clock after every 10,000 rows, which take five seconds here.
    """
    run(connection, f"select seq from seq_1_to_{SECONDS * 2000:.0f} into outfile '/tmp/rows'")
    run(connection, "load data infile '/tmp/rows' into table batches (@n) set id = @n + sleep(@n % 2000 = 0)")


def create_index(connection):
    body = f"begin perform pg_sleep({SECONDS}); return $1; end"
    run(connection, f"create function slow(integer) returns integer immutable language plpgsql as '{body}'")
    run(connection, "create index concurrently on posts (slow(id))")


def update_rows(connection, pause_s):
    run(connection, "insert into batches values (0)")
    for number in steps(pause_s):
        run(connection, f"update batches set id = {number}")


def update_rows_in_one_transaction(connection):
    run(connection, "begin")
    update_rows(connection, 1)
    run(connection, "commit")


def create_tables(connection):
    for number in steps(1):
        run(connection, f"create table tenant{number} (id integer)")


def create_tables_with_clients(connection):
    if IS_POSTGRES:
        client = ["psql", f"postgresql://shop:{PASSWORD}@db/shop", "--quiet", "--command"]
    else:
        client = ["mariadb", "--host=db", "--user=shop", f"--password={PASSWORD}", "shop", "--execute"]
    connection.close()
    for number in steps(1):
        subprocess.run([*client, f"create table tenant{number} (id integer)"], check=True)


MANNERS = {
    "statement": send_statement,
    "notices": send_statement_with_notices,
    "progress": send_statement_with_progress,
    "index": create_index,
    "quick": lambda connection: update_rows(connection, 0.05),
    "paced": lambda connection: update_rows(connection, 1),
    "tables": create_tables,
    "clients": create_tables_with_clients,
    "impatient": send_statement,
    "transaction": update_rows_in_one_transaction,
}


def alter_table(connection):
    if chose("MANNER", "impatient"):
        run(connection, "set lock_timeout = '5s'" if IS_POSTGRES else "set lock_wait_timeout = 5")
    while True:
        try:
            run(connection, "alter table posts add column title text")
            return
        except driver.OperationalError as error:
            if "timeout" not in str(error):
                raise
            say("the lock has timed out")
            time.sleep(3)


def take_advisory_lock(connection, number):
    """Wait for a lock, which lasts until the connection is closed."""
    run(connection, f"select pg_advisory_lock({number})" if IS_POSTGRES else f"select get_lock('{number}', 86400)")


def migrate():
    """Migrate, unless another run has begun to. So a migration that was cut off never gets the state "done"."""
    connection = connect()
    if not run(connection, "update migration set state = 'begun' where state = 'none'").rowcount:
        connection.close()
        return
    say("the migration begins")
    if not chose("MANNER", "index", "transaction"):
        alter_table(connection)
    run(connection, "update migration set state = 'altered'")
    say("the schema has changed")
    MANNERS[os.environ["MANNER"]](connection)
    with closing(connect()) as last:
        run(last, "update migration set state = 'done'")
    say("the migration has ended")


def take_turns(action):
    with closing(connect()) as connection:
        take_advisory_lock(connection, MIGRATION_LOCK)
        return action(connection)


def queue_for_migration():
    while take_turns(state_of_migration) != "done":
        time.sleep(1)


def await_migration(exits=False):
    with closing(connect()) as connection:
        while state_of_migration(connection) != "done":
            if exits:
                sys.exit("a table is missing")
            time.sleep(2)


# -- the services --------------------------------------------------------------------------


class Visit(StreamRequestHandler):
    """Only ``/`` needs the database."""

    def handle(self):
        request = self.rfile.readline().split()
        while self.rfile.readline().strip():
            pass
        if not request:
            return
        if not is_up.is_set():
            self.answer("503 Service Unavailable", "starting")
            return
        if request[1] == b"/":
            read_posts()
        self.answer("200 OK", VERSION)

    def answer(self, status, text):
        self.wfile.write(f"HTTP/1.0 {status}\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())


class Server(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True

    def handle_error(self, request, client_address):
        say(f"a request has failed: {sys.exception()!r}")


def read_posts():
    connection = pool.get()
    try:
        connection = connection or connect()
        run(connection, "select id from posts")
    finally:
        pool.put(connection)


def listen():
    for _ in range(POOL_SIZE):
        pool.put(None)
    threading.Thread(target=Server(("", 3000), Visit).serve_forever, daemon=True).start()


def answers_while_it_starts():
    if VERSION == "old":
        return False
    return chose("PORT", "503") if chose("MIGRATOR", "web") else chose("MEANWHILE", "failcheck")


def start_old_version():
    """Return the connection that may hold the lock."""
    connection = connect()
    state = state_of_migration(connection)
    if chose("OLD_VERSION", "refuses") and state in ("altered", "done"):
        sys.exit("the schema is newer than this version")
    if chose("OLD_VERSION", "lockedout") and state in ("begun", "altered"):
        sys.exit("the migration table is locked")
    if chose("HOLDER", *{"web": ("weblock", "replicalock"), "worker": ("workerlock",)}.get(SERVICE, ())):
        run(connection, "begin")
        run(connection, "select id from posts")
        say("a transaction stays open")
    return connection


def start_new_version():
    if chose("MIGRATOR", "job" if SERVICE == "migrate" else SERVICE):
        if chose("MEANWHILE", "queue"):
            take_turns(lambda _: migrate())
        else:
            migrate()
        await_migration()  # Another replica may be migrating.
    elif chose("MEANWHILE", "queue"):
        queue_for_migration()
    elif not chose("MEANWHILE", "carryon"):
        await_migration(exits=chose("MEANWHILE", "exit"))
    if SERVICE == "web" and not chose("AFTERWARDS", "works"):
        fail()


def fail():
    if chose("AFTERWARDS", "exits"):
        sys.exit("SIGNING_KEY is not set")
    if chose("AFTERWARDS", "hangs"):
        with closing(connect()):
            say("SIGNING_KEY is not set")
            sleep_for_ever()
    while True:
        try:
            connect("wrong")
        except driver.OperationalError:
            say("the database has refused the login")
        time.sleep(1)


def work():
    connection = connect()
    if chose("WORKER", "standby"):
        active = connect()  # It stands for the scheduler that has the lock.
        take_advisory_lock(active, SCHEDULER_LOCK)
        take_advisory_lock(connection, SCHEDULER_LOCK)
    statement = "insert into jobs values (1)" if chose("WORKER", "busy") else "select id from jobs where id = 0"
    while True:
        run(connection, statement)
        time.sleep(0.2)


def main():
    mark = Path("/tmp/up")  # The worker's health check looks for it.
    mark.unlink(missing_ok=True)
    listens_early = SERVICE == "web" and answers_while_it_starts()
    if listens_early:
        listen()
    _kept_open = start_old_version() if VERSION == "old" else start_new_version()
    if SERVICE == "migrate":
        return
    is_up.set()
    mark.touch()
    if SERVICE == "web" and not listens_early:
        listen()
    say("it is up")
    if SERVICE == "worker":
        work()
    sleep_for_ever()


main()
