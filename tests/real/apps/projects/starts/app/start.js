// A web server. Its arguments name what it does before it listens, in that order.
const { execSync } = require('child_process');
const fs = require('fs');
const http = require('http');
const { setTimeout: sleep } = require('timers/promises');
const { Pool } = require('pg');

const seconds = Number(process.env.SECONDS);
const pool = new Pool({ idleTimeoutMillis: 0 });
const ports = [3000];
let address = '0.0.0.0';
let answer = async () => process.env.VERSION;

async function repeat(pauseMs, step, limit = seconds) {
  const end = Date.now() + 1000 * limit;
  for (let number = 0; Date.now() < end; number++) {
    await step(number);
    await sleep(pauseMs);
  }
}
const forever = (pauseMs, step) => repeat(pauseMs, step, Infinity);
const told = 'select from told';
const stage = () => (fs.existsSync('/data/stage') ? fs.statSync('/data/stage').size : 0);

const steps = {
  statement: () => pool.query('select pg_sleep($1)', [seconds]),
  exchange: () => repeat(50, () => pool.query('select 1')),
  computation_after_notice: () =>
    pool.query(`do $$ begin raise notice 'converting';
      while clock_timestamp() < now() + interval '${seconds} s' loop end loop; end $$`),
  statement_until_told: () =>
    pool.query(`do $$ begin while not exists (${told}) loop perform pg_sleep(0.2); end loop; end $$`),
  async exchange_until_told() {
    while (!(await pool.query(told)).rowCount) await sleep(50);
  },
  conversion: () => repeat(300, (number) => execSync(`gzip < /app/start.js > /data/${number}.gz`)),
  async untitled_backend() {
    process.env.PGOPTIONS = '-c update_process_title=off';
    await pool.query('select 1');
    await sleep(100);
  },
  connect: () => pool.query('select 1'),
  pause: () => sleep(1000 * seconds),
  output: () => repeat(500, (number) => console.log(`step ${number}`)),
  hang() {
    console.error('SIGNING_KEY is not set');
    return forever(60000, () => {});
  },
  heartbeat: () => forever(1000, () => pool.query('select 1')),
  logs_and_heartbeat_file() {
    fs.mkdirSync('/data/logs', { recursive: true });
    return forever(50, (number) => {
      for (const path of ['/data/server.log', '/data/logs/today', `/tmp/${number}`]) fs.appendFileSync(path, 'waiting\n');
      if (number % 20) return;
      fs.writeFileSync(`/data/alive.${number}`, Date());
      fs.renameSync(`/data/alive.${number}`, '/data/alive');
    });
  },
  retries: () => forever(1000, () => pool.query('select 1/0').catch((error) => console.log(error.message))),
  async forgotten_transaction() {
    await pool.query('create table if not exists orders (name text)');
    await (await pool.connect()).query('begin; select * from orders');
    answer = () => pool.query('select * from orders').then(() => process.env.VERSION);
  },
  alteration: () => pool.query('drop table if exists absent; alter table orders add title text'),
  alteration_without_notice: () => pool.query('alter table orders add title text'),
  slow_answers() {
    answer = (path) => sleep(path === '/report' ? 25000 : 0, process.env.VERSION);
  },
  server_errors() {
    answer = () => Promise.reject();
  },
  server_errors_at_first() {
    const end = Date.now() + 1000 * seconds;
    answer = async () => (Date.now() < end ? Promise.reject() : process.env.VERSION);
  },
  broken_page() {
    answer = async (path) => (path === '/feed' ? Promise.reject() : process.env.VERSION);
  },
  poll_for_jobs() {
    forever(100, () => pool.query('select 1'));
  },
  crash: () => process.exit(1),
  refuse_newer_data: () => stage() && process.exit(1),
  async stages() {
    if (stage() === 2) return;
    await sleep(2000);
    fs.appendFileSync('/data/stage', '+');
    process.exit(100);
  },
  setup_page() {
    if (!stage()) ports.push(3001);
    fs.appendFileSync('/data/stage', '+');
  },
  mistyped_port: () => ports.splice(0, 1, 3300),
  loopback() {
    address = '127.0.0.1';
  },
  debugger_port: () => void require('inspector').open(9229, '127.0.0.1'),
  metrics_port: () => void http.createServer(serve).listen(9100),
  no_port: () => forever(60000, () => {}),
  proxy() {
    answer = () => fetch('http://web:3000/').then((response) => response.text());
  },
  log_server() {
    require('net').createServer((socket) => socket.on('error', () => {}).resume()).listen(5140);
  },
};

function serve(request, response) {
  answer(request.url).then((text) => response.end(text), () => response.writeHead(502).end());
}

async function main() {
  for (const name of process.argv.slice(2)) await steps[name]();
  for (const port of ports) http.createServer(serve).listen(port, address);
}
main();
