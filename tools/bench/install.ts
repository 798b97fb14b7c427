/**
 * `npm run bench -- install`: measures a first `npm start` and an installation from a git URL, for the checked-out commit
 * and an earlier one. Each measurement has a fresh clone and an empty npm cache, and downloads from the registry.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { integer, runTool, text } from '../options.ts';
import { NEWEST_RELEASE, present } from '../upgrade/versions.ts';

const run = promisify(execFile);

/** Runs `command` in a shell, which ends by printing the CPU time of all its descendants. */
async function cpuSeconds(command: string, cwd: string, cache: string): Promise<number> {
  // Removes the checkout's Node.js and npm's variables from the environment, so that it resembles a user's shell.
  const inherited = Object.entries(process.env).filter(([name]) => !/^npm_|^INIT_CWD$/.test(name));
  const path = (process.env.PATH ?? '').split(delimiter).filter((folder) => !folder.includes('node_modules'));
  const env = { ...Object.fromEntries(inherited), PATH: path.join(delimiter), npm_config_cache: cache };
  const script = `trap : INT; ${command} && times`;
  const child = spawn('sh', ['-c', script], { cwd, env, detached: true, stdio: ['ignore', 'pipe', 'inherit'] });
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
    const wasServing = output.includes('Ctrl-C');
    output += chunk;
    if (!wasServing && output.includes('Ctrl-C')) process.kill(-(child.pid as number), 'SIGINT');
  });
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`${command} ended with exit code ${code}:\n${output}`);
  const times = [...output.matchAll(/(\d+)m([\d.]+)s/g)].slice(-2);
  return times.reduce((sum, [, minutes, seconds]) => sum + 60 * Number(minutes) + Number(seconds), 0);
}

async function megabytes(folder: string): Promise<number> {
  return Number.parseInt((await run('du', ['-sm', folder])).stdout, 10);
}

/**
 * Measures a first `npm start` and an installation from a git URL at `commit`. Prints the results on one line, and
 * returns the two CPU times in seconds.
 */
async function measure(commit: string, port: number): Promise<readonly [number, number]> {
  using temporary = mkdtempDisposableSync(join(tmpdir(), 'keyval-install-'));
  const folder = temporary.path;
  const [clone, app] = [join(folder, 'keyval'), join(folder, 'app')];
  await run('git', ['clone', '--quiet', '--no-checkout', '--no-local', present.root, clone]);
  await run('git', ['checkout', '--quiet', '-B', 'measured', commit], { cwd: clone });
  const start = await cpuSeconds(`npm start -- --port ${port}`, clone, join(folder, 'start-cache'));
  mkdirSync(app);
  writeFileSync(join(app, 'package.json'), '{}');
  const url = `git+${pathToFileURL(clone)}`;
  const install = await cpuSeconds(`npm install --loglevel=error ${url}`, app, join(folder, 'git-cache'));
  const { packages } = JSON.parse(readFileSync(join(clone, 'node_modules', '.package-lock.json'), 'utf8'));
  const caches = await Promise.all(['start-cache', 'git-cache'].map((name) => megabytes(join(folder, name))));
  console.log(
    `${commit.slice(0, 7)}: npm start ${start.toFixed(1)} s of CPU time, ${Object.keys(packages).length} packages, ` +
      `${await megabytes(join(clone, 'node_modules'))} MB installed, ${caches[0]} MB in npm's cache; ` +
      `git URL ${install.toFixed(1)} s, ${caches[1]} MB in npm's cache`,
  );
  return [start, install];
}

await runTool(
  {
    name: 'bench -- install',
    about: 'Measures a first npm start and an installation from a git URL. Uncommitted changes are not included.',
    options: {
      against: text('the commit to compare with', NEWEST_RELEASE),
      port: integer('the port for npm start', 26234),
    },
  },
  async ({ against, port }) => {
    const resolve = async (name: string): Promise<string> =>
      (await run('git', ['rev-parse', '--verify', `${name}^{commit}`], { cwd: present.root })).stdout.trim();
    const before = await measure(await resolve(against), port);
    const now = await measure(await resolve('HEAD'), port);
    console.log(`Ratio: npm start ${(now[0] / before[0]).toFixed(2)}, git URL ${(now[1] / before[1]).toFixed(2)}`);
    return 0;
  },
);
