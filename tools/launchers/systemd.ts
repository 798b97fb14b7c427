/**
 * `npm run systemd`: builds the Debian packages of a release and of this checkout, boots Debian in a container with a
 * private network, and runs `systemd-checks.ts` in it.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { root } from '../cluster/checkout.ts';
import { integer, runTool, text, usage } from '../options.ts';
import { NEWEST_RELEASE } from '../upgrade/versions.ts';

const PACKAGES = 'systemd,systemd-sysv,dbus,adduser,libstdc++6,procps';

function run(program: string, ...args: string[]): string {
  return execFileSync(program, args, { cwd: root, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] }).trim();
}

/** Installs Debian 12 in `base`, which appears only when it is complete. */
function bootstrap(base: string, given: string | null): void {
  const mirror = given ?? run('apt-get', 'indextargets', '--format', '$(REPO_URI)', 'Label: Debian').split('\n')[0];
  if (!mirror) throw usage('apt knows no Debian mirror; run apt-get update, or specify --mirror');
  console.log(`installing Debian in ${base}`);
  mkdirSync(dirname(base), { recursive: true });
  const partial = `${base}.${process.pid}`;
  // The mounts of debootstrap end with its namespace, even if it is interrupted.
  run('unshare', '--mount', 'debootstrap', '--variant=minbase', `--include=${PACKAGES}`, 'bookworm', partial, mirror);
  renameSync(partial, base);
}

function buildPackage(checkout: string, file: string): void {
  const tool = join(checkout, 'tools/package/package.ts');
  const output = run(process.execPath, tool, '--compression', 'none', '--out', dirname(file));
  renameSync(output.split('\n').at(-1) as string, file);
}

function extractRelease(commit: string, checkout: string): string {
  mkdirSync(checkout);
  run('git', 'archive', `--output=${checkout}.tar`, commit);
  run('tar', '-xf', `${checkout}.tar`, '-C', checkout);
  symlinkSync(join(root, 'node_modules'), join(checkout, 'node_modules'));
  return checkout;
}

/** Boots the container, which powers off after the checks. Returns true if they have passed. */
async function boot(machine: string, stops: number): Promise<boolean> {
  const unit = `[Unit]
Requires=multi-user.target
After=multi-user.target
SuccessAction=poweroff
FailureAction=poweroff
[Service]
Type=oneshot
TimeoutStartSec=${900 + 30 * stops}
StandardOutput=file:/checks.log
ExecStart=/checkout/node_modules/node/bin/node /checkout/tools/launchers/systemd-checks.ts ${stops}
ExecStart=touch /passed
`;
  writeFileSync(join(machine, 'etc/systemd/system/checks.service'), unit);
  writeFileSync(join(machine, 'checks.log'), '');
  writeFileSync(join(machine, 'etc/hostname'), 'keyval-checks\n');
  const isolation = ['--private-network', '--register=no', '--keep-unit', '--link-journal=no', '--console=read-only'];
  const files = [`--directory=${machine}`, `--bind-ro=${root}:/checkout`];
  const args = ['--quiet', ...isolation, ...files, '--boot', 'systemd.unit=checks.service'];
  const container = spawn('systemd-nspawn', args, { stdio: ['ignore', 'ignore', 'inherit'] });
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => container.kill());
  await once(container, 'close');
  console.log(readFileSync(join(machine, 'checks.log'), 'utf8'));
  return existsSync(join(machine, 'passed'));
}

await runTool(
  {
    name: 'systemd',
    about: 'Installs, upgrades, stops and purges the Debian package under systemd, in a container.',
    options: {
      from: text('the release to upgrade from', NEWEST_RELEASE),
      stops: integer('stops under load', 20),
      base: text('the Debian installation to copy, which is created if it is missing', '/var/cache/keyval-debian'),
      mirror: text("Debian mirror, instead of the one in apt's configuration", null),
    },
  },
  async ({ from, stops, base, mirror }) => {
    const isMissing = (program: string): boolean => spawnSync(program, ['--version']).status !== 0;
    if (process.getuid?.() !== 0 || ['debootstrap', 'systemd-nspawn'].some(isMissing))
      throw usage('run this as root, after apt-get install debootstrap systemd-container');
    if (!existsSync(base)) bootstrap(resolve(base), mirror);
    const folder = mkdtempSync(join(tmpdir(), 'keyval-systemd-'));
    const machine = join(folder, `keyval-${process.pid}`);
    console.log(`building the packages and the container in ${folder}, which is retained after a failure`);
    run('cp', '-a', `${resolve(base)}/.`, machine);
    buildPackage(extractRelease(from, join(folder, 'released')), join(machine, 'released.deb'));
    buildPackage(root, join(machine, 'present.deb'));
    console.log(`running the checks; their progress is in ${join(machine, 'checks.log')}`);
    if (!(await boot(machine, stops))) return 1;
    rmSync(folder, { recursive: true });
    return 0;
  },
);
