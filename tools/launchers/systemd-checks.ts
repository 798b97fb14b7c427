/** The checks of the Debian package, which `systemd.ts` runs as root inside its container. */
import assert from 'node:assert/strict';
import { exec } from 'node:child_process';
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { version } from '../../src/version.ts';
import { until } from '../until.ts';
import { PATIENCE, reportStops, type Stop, stopUnderLoad, untilReady } from './rounds.ts';

assert.equal(hostname(), 'keyval-checks', 'this program purges keyval; start it with npm run systemd');

const ADDRESS = '127.0.0.1:6234';
const CONFIG = '/etc/keyval/node.json';
/** How long a check waits to see whether systemd restarts the node. It is longer than the unit's RestartSec. */
const RESTART_MS = 7000;

const sh = async (command: string): Promise<string> => (await promisify(exec)(command)).stdout.trim();
const property = (name: string): Promise<string> => sh(`systemctl show keyval --value -p ${name}`);
/** Returns the unit's messages since the previous call. */
const newMessages = (): Promise<string> => sh('journalctl --sync && journalctl -u keyval -o cat --cursor-file /cursor');
const warnings = (): Promise<string> => sh('journalctl --sync && journalctl -u keyval -o cat -p warning');

console.log(await sh('systemctl --version | head -n 1'));
await sh('dpkg -i /released.deb');
await untilReady(ADDRESS);
await sh('keyval put greeting hello');
const options = { ...JSON.parse(readFileSync(CONFIG, 'utf8')), 'max-memory': '4000000G' };
const configure = (more: object = {}): void => writeFileSync(CONFIG, JSON.stringify({ ...options, ...more }));
configure();
console.log('ok: the release installs and serves');

await newMessages();
await sh('dpkg -i /present.deb');
await untilReady(ADDRESS);
assert.equal(await sh('keyval get greeting'), 'hello');
assert.deepEqual(JSON.parse(readFileSync(CONFIG, 'utf8')), options);
assert.match(await newMessages(), new RegExp(`"msg":"stopped".*"version":"${version}".*"allocator":"tuned"`, 's'));
console.log('ok: the upgrade retains the keys and the configuration, and starts a tuned node');

const lines = (await warnings()).split('\n').flatMap((line) => (line.includes('"level"') ? JSON.parse(line) : []));
assert.ok(lines.some(({ msg }) => msg.startsWith('--max-memory is more')));
assert.ok(lines.every(({ level }) => level !== 'info'));
console.log('ok: journalctl -p warning shows only the warnings, as JSON');

await sh('systemctl kill --signal KILL keyval');
await until(async () => (await property('NRestarts')) === '1', PATIENCE);
await untilReady(ADDRESS);
console.log('ok: a killed node restarts');

configure({ repliacs: 3 });
await assert.rejects(sh('systemctl restart keyval'));
await delay(RESTART_MS);
assert.deepEqual(await Promise.all(['ActiveState', 'ExecMainStatus'].map(property)), ['failed', '2']);
assert.equal((await warnings()).match(/^keyval-node: KV_USAGE: .*repliacs/gm)?.length, 1);
console.log('ok: an invalid configuration fails once, and journalctl -p warning shows why');

configure({ listen: 'late.test', advertise: ADDRESS, insecure: true });
await sh('systemctl start --no-block keyval');
await until(async () => (await warnings()).includes('for the network'), PATIENCE);
appendFileSync('/etc/hosts', '127.0.0.1 late.test\n');
await untilReady(ADDRESS);
await sh('systemctl stop keyval');
configure();
console.log('ok: a node starts when its address appears late');

async function start(): Promise<Stop> {
  await sh('systemctl start keyval');
  await newMessages();
  return async () => {
    await sh('systemctl stop keyval');
    assert.equal(await property('Result'), 'success');
    return newMessages();
  };
}
assert.ok(reportStops('systemd', await stopUnderLoad([{ address: ADDRESS, start }], Number(process.argv[2]))));

await sh('systemctl start keyval && dpkg --remove keyval');
await assert.rejects(sh('pgrep -u keyval'));
assert.ok(existsSync(CONFIG) && existsSync('/var/lib/keyval/keys.sqlite'));
await sh('dpkg --purge keyval');
assert.equal(await sh("find /etc /usr /var/lib -name '*keyval*'"), '');
assert.equal(await property('LoadState'), 'not-found');
console.log('ok: a removal stops the node and retains its files, and a purge deletes them');

await sh('dpkg -i /present.deb');
await untilReady(ADDRESS);
await sh('systemctl is-enabled keyval && keyval put greeting hello && dpkg --purge keyval');
console.log('ok: a new installation is enabled and serves');
