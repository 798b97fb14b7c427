/**
 * Tests the Debian package from `npm run package` to its purge. Each test continues from the
 * previous one. The package is installed in a sandbox, which needs Debian and root.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { root } from '../../helpers/installed-package.ts';
import { brokenLinks, manualPages } from '../../helpers/manual.ts';
import { needs } from '../../helpers/needs.ts';
import { openSandbox, type Sandbox } from './sandbox.ts';

const UNIT = '/lib/systemd/system/keyval.service';
const PATIENCE_MS = 300_000;
const run = promisify(execFile);
const SANDBOX = ['dpkg', 'root-namespaces', 'ip', 'pgrep'] as const;

let packages = '';
let firstPackage = '';
let sandbox: Sandbox | undefined;

function sh(script: string): Promise<string> {
  return (sandbox as Sandbox).sh(script);
}

async function build(revision: number): Promise<string> {
  const args = ['--out', packages, '--revision', `${revision}`, '--compression', 'none'];
  return (await run('npm', ['run', '--silent', 'package', '--', ...args], { cwd: root })).stdout.trim();
}

/** Sets whether packages may start and stop services. */
function allowServices(isAllowed: boolean): Promise<string> {
  return sh(
    `printf '#!/bin/sh\\nexit ${isAllowed ? 104 : 101}\\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d`,
  );
}

/** Returns a command line of the systemd unit, wrapped so that it runs as the unit's user. */
async function commandOfUnit(name: string): Promise<string> {
  const unit = await sh(`cat ${UNIT}`);
  const setting = (key: string): string | undefined => new RegExp(`^${key}=(.*)$`, 'm').exec(unit)?.[1];
  const user = `--reuid ${setting('User')} --regid ${setting('Group')} --clear-groups`;
  return `setpriv ${user} --no-new-privs --bounding-set -all env ${setting('Environment')} ${setting(name)}`;
}

needs('dpkg').serial('npm run package prints the path of the package', async (t) => {
  t.timeout(PATIENCE_MS);
  packages = mkdtempSync(join(tmpdir(), 'keyval-packages-'));
  firstPackage = await build(1);
  t.regex((await run('dpkg-deb', ['--show', firstPackage])).stdout, /^keyval\t\S+-1\n$/);
});

test.after.always('close the sandbox', async () => {
  await sandbox?.close();
  if (packages !== '') rmSync(packages, { recursive: true });
});

needs('dpkg').serial('every relative link in the packaged manual resolves', async (t) => {
  t.timeout(PATIENCE_MS);
  const unpacked = join(packages, 'unpacked');
  await run('dpkg-deb', ['--extract', firstPackage, unpacked]);
  for (const page of manualPages()) t.deepEqual(brokenLinks(join(unpacked, 'usr/share/doc/keyval'), page), [], page);
});

needs('dpkg').serial('the packaged program serves WebSocket and the dashboard, and loads bufferutil', async (t) => {
  const cwd = join(packages, 'unpacked/usr/lib/keyval');
  const program = `
    import { connect, startNode } from './.dist/index.js';
    const node = await startNode({ port: 0, logLevel: 'silent', data: 'none', new: true });
    const kv = await connect('ws://' + node.address);
    await kv.put('greeting', 'hello');
    // ws itself loads bufferutil only if Node.js has no masking function.
    await import('bufferutil');
    console.log(await kv.get('greeting'), process.report.getReport().sharedObjects.some((path) => /bufferutil/.test(path)));
    console.log((await fetch('http://' + node.address + '/ui/app.js')).status);
    await kv.close();
    await node.close();`;
  const { stdout } = await run(join(cwd, 'node'), ['--input-type=module', '--eval', program], { cwd });
  t.is(stdout, 'hello true\n200\n');
  const { stdout: copyright } = await run('cat', [join(packages, 'unpacked/usr/share/doc/keyval/copyright')]);
  t.regex(copyright, /^croner [\d.]+\n.*^preact [\d.]+\n.*Copyright.*^uplot [\d.]+\n.*Copyright/ms);
});

needs('dpkg', 'lintian').serial('lintian finds no error and no warning in the Debian package', async (t) => {
  t.timeout(PATIENCE_MS);
  // The packages of these tests are not compressed, to save time.
  const suppressed = '--suppress-tags=uses-no-compression-for-control-tarball,uses-no-compression-for-data-tarball';
  await t.notThrowsAsync(run('lintian', ['--allow-root', suppressed, '--fail-on', 'error,warning', firstPackage]));
});

needs(...SANDBOX).serial(
  'installing the Debian package creates private directories, enables the service and provides the pg driver',
  async (t) => {
    sandbox = await openSandbox(packages);
    await allowServices(false);
    // The machine may have keyval itself, and indexing its manual pages takes long.
    await sh('rm -f /var/lib/man-db/auto-update; dpkg --purge keyval; dpkg --install /packages/*-1_*.deb');
    t.is(await sh('stat -c "%U:%G %a" /etc/keyval /var/lib/keyval'), 'root:keyval 750\nkeyval:keyval 700');
    t.is(await sh('readlink /etc/systemd/system/multi-user.target.wants/keyval.service'), UNIT);
    t.is(await sh(`cd /usr/lib/keyval; ./node -e "import('pg').then((pg) => console.log(pg.Client.name))"`), 'Client');
  },
);

needs(...SANDBOX, 'systemd-analyze').serial('systemd-analyze accepts the unit and its hardening', async (t) => {
  t.is(await sh(`systemd-analyze verify ${UNIT} 2>&1`), '');
  t.regex(await sh(`systemd-analyze security --offline=true --threshold=20 ${UNIT}`), /exposure level .* OK/);
});

needs(...SANDBOX).serial(
  "the systemd unit's start commands run a node that serves on loopback and exits with 0 on SIGTERM",
  async (t) => {
    const listening = await sh(`
    KEYVAL_WORKER_THREADS=1 ${await commandOfUnit('ExecStart')} >/tmp/log 2>&1 &
    MAINPID=$!
    trap 'cat /tmp/log >&2' EXIT
    ${await commandOfUnit('ExecStartPost')}
    ss --listening --tcp --numeric --no-header
    keyval put greeting hello >&2
    echo '{"key":"row","value":"imported"}' | keyval import - >&2
    kill $MAINPID
    wait $MAINPID`);
    t.regex(listening, /^LISTEN .* 127\.0\.0\.1:6234 .*$/);
    t.notRegex(await sh('cat /tmp/log'), /"level":"error"/);
  },
);

needs(...SANDBOX).serial('starting the init script twice runs only one node', async (t) => {
  const start = '/etc/init.d/keyval start >&2; cat /run/keyval.pid';
  const pid = await sh(start);
  t.is(await sh(start), pid);
  t.is(await sh('pgrep --uid keyval'), pid);
  t.is(await sh('/etc/init.d/keyval status'), 'keyval is running');
});

needs(...SANDBOX).serial(
  'a package upgrade restarts the node and preserves its keys and edited configuration',
  async (t) => {
    t.timeout(PATIENCE_MS);
    await build(2);
    await allowServices(true);
    const before = await sh('pgrep --uid keyval');
    await sh(`sed -i 's/{/{ "max-memory": "200M",/' /etc/keyval/node.json; dpkg --install /packages/*-2_*.deb`);
    t.not(await sh('pgrep --uid keyval'), before);
    t.is(await sh('keyval get greeting'), 'hello');
    t.regex(await sh('cat /etc/keyval/node.json'), /200M/);
    t.regex(await sh('keyval cluster settings'), /^store-merge +size/m);
  },
);

needs(...SANDBOX).serial('the init script fails and names the option if the configuration is invalid', async (t) => {
  await t.throwsAsync(sh('KEYVAL_REPLICAS=many /etc/init.d/keyval restart'), { message: /KV_USAGE.*KEYVAL_REPLICAS/ });
  await t.throwsAsync(sh('/etc/init.d/keyval status'), { code: 3 });
});

needs(...SANDBOX).serial(
  "the init script returns without waiting for the node's peers, and leaves the node running",
  async (t) => {
    const output = await sh(`
    export KEYVAL_PEERS=127.0.0.1,127.0.0.2,127.0.0.3 KEYVAL_LISTEN=127.0.0.2 KEYVAL_READY_SECONDS=2
    KEYVAL_DATA=/tmp/founder KEYVAL_STORE=sqlite:/tmp/founder.sqlite /etc/init.d/keyval start
    /etc/init.d/keyval status`);
    t.regex(output, /not ready after 2 s.*keyval is running/s);
  },
);

needs(...SANDBOX).serial(
  'dpkg --remove stops the node but leaves its data and configuration, which dpkg --purge deletes',
  async (t) => {
    await sh('dpkg --remove keyval');
    await t.throwsAsync(sh('pgrep --uid keyval'), { code: 1 });
    await t.notThrowsAsync(sh('ls /etc/keyval/node.json /var/lib/keyval/keys.sqlite; test ! -e /usr/lib/keyval'));
    await sh('dpkg --purge keyval');
    // The overlay file system represents a deleted file as a character device.
    t.is(await sh('find /changes /run -name "*keyval*" ! -type c'), '');
  },
);
