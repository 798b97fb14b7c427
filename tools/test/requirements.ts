/** The programs and system features that some tests need besides Node.js and npm, and how to detect each of them. */
import { spawnSync } from 'node:child_process';
import { accessSync, constants, existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { postgresProgram } from '../postgres-program.ts';
import { REFERENCE_ADVICE, referenceRedis } from '../redis-program.ts';

export interface Requirement {
  isMet(): boolean;
  /** The Debian package that provides the required program. */
  readonly debianPackage?: string;
  /** How to meet a requirement that no package provides. */
  readonly advice?: string;
  /** True for a kernel feature or a privilege. CI cannot install those, so it lets tests that need them be skipped. */
  readonly isSystemFeature?: boolean;
}

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
/** The commit of the first release. A git clone that contains it also contains every later release. */
const OLDEST_RELEASE = '204fead';
/** The PATH plus the sbin directories, which Debian leaves off the PATH of ordinary users. */
export const PATH_WITH_SBIN: string = [process.env.PATH, '/usr/sbin', '/sbin'].join(delimiter);

export type RequirementName =
  | 'bash'
  | 'cc'
  | 'chromium'
  | 'curl'
  | 'django-redis'
  | 'dpkg'
  | 'etcd'
  | 'fish'
  | 'flock'
  | 'git-history'
  | 'haproxy'
  | 'ip'
  | 'laravel-cache'
  | 'laravel-redis'
  | 'lintian'
  | 'linux'
  | 'loop-devices'
  | 'loopback-addresses'
  | 'mkfs.ext4'
  | 'nginx'
  | 'node-exporter'
  | 'openssl'
  | 'pgbouncer'
  | 'pgrep'
  | 'php'
  | 'phpredis'
  | 'postgres'
  | 'predis'
  | 'prometheus'
  | 'promtool'
  | 'ps'
  | 'python-limits'
  | 'rails-cache'
  | 'redis'
  | 'redis-exporter'
  | 'redis-py'
  | 'redis-reference'
  | 'redis-tools'
  | 'root-namespaces'
  | 'ruby-redis'
  | 'script'
  | 'sqlite3'
  | 'symfony-cache'
  | 'symfony-lock'
  | 'systemd-analyze'
  | 'tun'
  | 'user-namespaces'
  | 'veth'
  | 'zsh';

export const REQUIREMENTS: Readonly<Record<RequirementName, Requirement>> = {
  bash: program('bash', 'bash'),
  cc: { isMet: () => succeeds('cc', '-E', '-include', 'linux/if_tun.h', '-'), debianPackage: 'build-essential' },
  chromium: { isMet: () => chromiumProgram() !== undefined, debianPackage: 'chromium' },
  curl: program('curl', 'curl'),
  'django-redis': { isMet: () => pythonWith('django_redis') !== undefined, debianPackage: 'python3-django-redis' },
  dpkg: {
    isMet: () => existsSync('/etc/debian_version') && isOnPath('dpkg-deb'),
    advice: 'run the tests on Debian or Ubuntu',
    isSystemFeature: true,
  },
  etcd: program('etcd', 'etcd-server'),
  fish: program('fish', 'fish'),
  flock: program('flock', 'util-linux'),
  'git-history': {
    isMet: () => succeeds('git', 'cat-file', '-e', `${OLDEST_RELEASE}^{commit}`),
    advice: 'use a git clone with the full history (git fetch --unshallow)',
  },
  haproxy: { isMet: () => isOnPath('haproxy', PATH_WITH_SBIN), debianPackage: 'haproxy' },
  ip: { isMet: () => isOnPath('ip', PATH_WITH_SBIN), debianPackage: 'iproute2' },
  'laravel-cache': phpLibrary('Illuminate/Cache', 'php-illuminate-cache'),
  'laravel-redis': phpLibrary('Illuminate/Redis', 'php-illuminate-redis'),
  lintian: program('lintian', 'lintian'),
  linux: { isMet: () => process.platform === 'linux', advice: 'run the tests on Linux', isSystemFeature: true },
  'loop-devices': {
    isMet: () => succeeds('unshare', '--mount', 'true') && existsSync('/dev/loop-control'),
    advice: 'run the tests as root on Linux, with permission to mount loop devices',
    isSystemFeature: true,
  },
  'loopback-addresses': {
    isMet: () => succeeds(process.execPath, '-e', "net.createServer().listen(0, '127.0.1.12').unref()"),
    advice: 'run the tests on Linux, where all of 127.0.0.0/8 can be bound',
  },
  'mkfs.ext4': { isMet: () => isOnPath('mkfs.ext4', PATH_WITH_SBIN), debianPackage: 'e2fsprogs' },
  nginx: { isMet: () => isOnPath('nginx', PATH_WITH_SBIN), debianPackage: 'nginx-light' },
  'node-exporter': program('prometheus-node-exporter', 'prometheus-node-exporter'),
  openssl: program('openssl', 'openssl'),
  pgbouncer: { isMet: () => isOnPath('pgbouncer', PATH_WITH_SBIN), debianPackage: 'pgbouncer' },
  pgrep: program('pgrep', 'procps'),
  php: program('php', 'php-cli'),
  phpredis: { isMet: () => succeeds('php', '-r', 'new Redis();'), debianPackage: 'php-redis' },
  postgres: { isMet: () => postgresProgram('initdb') !== 'initdb' || isOnPath('initdb'), debianPackage: 'postgresql' },
  predis: phpLibrary('Predis', 'php-predis'),
  prometheus: program('prometheus', 'prometheus'),
  promtool: program('promtool', 'prometheus'),
  ps: program('ps', 'procps'),
  'python-limits': { isMet: () => pythonWith('limits') !== undefined, debianPackage: 'python3-limits' },
  'rails-cache': {
    isMet: () => succeeds('ruby', '-e', 'require "active_support"'),
    debianPackage: 'ruby-activesupport',
  },
  redis: program('redis-server', 'redis-server'),
  'redis-exporter': program('prometheus-redis-exporter', 'prometheus-redis-exporter'),
  'redis-py': { isMet: () => pythonWith('redis') !== undefined, debianPackage: 'python3-redis' },
  'redis-reference': { isMet: () => referenceRedis() !== undefined, advice: REFERENCE_ADVICE },
  'redis-tools': program('redis-benchmark', 'redis-tools'),
  'root-namespaces': {
    isMet: () => succeeds('unshare', '--mount', '--net', '--pid', '--fork', 'true'),
    advice: 'run the tests as root on Linux, with permission to create namespaces',
    isSystemFeature: true,
  },
  'ruby-redis': { isMet: () => succeeds('ruby', '-e', 'require "redis"'), debianPackage: 'ruby-redis' },
  // The tests use the options of util-linux, which the `script` of macOS does not have.
  script: { isMet: () => succeeds('script', '--version'), debianPackage: 'bsdutils' },
  sqlite3: program('sqlite3', 'sqlite3'),
  'symfony-cache': phpLibrary('Symfony/Component/Cache', 'php-symfony-cache'),
  'symfony-lock': phpLibrary('Symfony/Component/Lock', 'php-symfony-lock'),
  'systemd-analyze': program('systemd-analyze', 'systemd'),
  tun: {
    isMet: () =>
      succeeds(
        'unshare',
        '--map-root-user',
        '--net',
        '--pid',
        '--fork',
        '--mount-proc',
        'ip',
        'tuntap',
        'add',
        'mode',
        'tun',
      ),
    advice: 'run the tests on Linux, with ip, unprivileged user namespaces and access to /dev/net/tun',
    isSystemFeature: true,
  },
  'user-namespaces': {
    isMet: () => succeeds('unshare', '--user', '--map-root-user', '--net', 'true'),
    advice: 'run the tests on Linux, with unprivileged user namespaces enabled',
    isSystemFeature: true,
  },
  veth: {
    isMet: () => succeeds('unshare', '--user', '--map-root-user', '--net', 'ip', 'link', 'add', 'type', 'veth'),
    advice: 'run the tests on Linux, with ip, unprivileged user namespaces and the veth kernel module',
    isSystemFeature: true,
  },
  zsh: program('zsh', 'zsh'),
};

function program(name: string, debianPackage: string): Requirement {
  return { isMet: () => isOnPath(name), debianPackage };
}

function phpLibrary(folder: string, debianPackage: string): Requirement {
  return { isMet: () => succeeds('php', '-r', `require "${folder}/autoload.php";`), debianPackage };
}

/** Returns the path of the browser for the dashboard's tests, or undefined if none is installed. */
export function chromiumProgram(): string | undefined {
  return findOnPath('chromium') ?? findOnPath('google-chrome');
}

/**
 * Returns a Python interpreter that has the module, or undefined. The one on the PATH comes first, so that a virtual
 * environment can supply other versions than Debian's.
 */
export function pythonWith(module: string): string | undefined {
  return ['python3', '/usr/bin/python3'].find((python) => succeeds(python, '-c', `import ${module}`));
}

function isOnPath(name: string, path?: string): boolean {
  return findOnPath(name, path) !== undefined;
}

function findOnPath(name: string, path: string = process.env.PATH ?? ''): string | undefined {
  return path
    .split(delimiter)
    .map((directory) => join(directory, name))
    .find((file) => {
      try {
        accessSync(file, constants.X_OK);
        return true;
      } catch {
        return false;
      }
    });
}

function succeeds(command: string, ...args: string[]): boolean {
  const env = { ...process.env, PATH: PATH_WITH_SBIN };
  return spawnSync(command, args, { cwd: ROOT, env, stdio: 'ignore' }).status === 0;
}
