/** Installs the package as an application would have it: only its published files and its dependencies. */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { buildIfChanged } from '../../tools/build/build.ts';

export const root: string = fileURLToPath(new URL('../..', import.meta.url));
const run = promisify(execFile);
const { bin, dependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));

/** Builds if necessary, and returns the files that would be published. */
export async function publishedFiles(): Promise<string[]> {
  const { exitCode } = await buildIfChanged(root);
  if (exitCode !== 0) throw new Error(`the build failed with exit code ${exitCode}`);
  const { stdout } = await run('npm', ['pack', '--dry-run', '--json', '--ignore-scripts'], { cwd: root });
  return JSON.parse(stdout)[0].files.map(({ path }: { path: string }) => path);
}

/** A new folder with `files` installed as the package keyval; removed after the test. */
export function installed(t: ExecutionContext, files: readonly string[]): string {
  const app = install(files);
  t.teardown(() => rmSync(app, { recursive: true }));
  return app;
}

/** Like `installed`, for a folder that several tests share. The caller removes it. */
export function install(files: readonly string[]): string {
  const app = mkdtempSync(join(tmpdir(), 'keyval-'));
  for (const file of files) cpSync(join(root, file), join(app, 'node_modules', 'keyval', file));
  linkPackages(app, [...Object.keys(dependencies), '@types/node']);
  writeFileSync(join(app, 'package.json'), '{ "type": "module" }');
  mkdirSync(join(app, 'node_modules', '.bin'));
  for (const [name, file] of Object.entries<string>(bin)) {
    symlinkSync(join('..', 'keyval', file), join(app, 'node_modules', '.bin', name));
  }
  return app;
}

/** Adds the libraries of the adapters, and their types, to an installation. */
export function addAdapterLibraries(app: string): void {
  linkPackages(app, ['express', 'express-rate-limit', 'express-session', 'keyv', 'keyv5', 'unstorage', 'zod']);
  linkPackages(app, ['@types/express', '@types/express-session']);
  addFastifyAndPg(app);
}

/** Adds only Fastify, its plugins for sessions and the types of pg to an installation. */
export function addFastifyAndPg(app: string): void {
  linkPackages(app, ['fastify', '@fastify/cookie', '@fastify/session', '@types/pg']);
}

function linkPackages(app: string, names: readonly string[]): void {
  for (const name of names) {
    const link = join(app, 'node_modules', name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(root, 'node_modules', name), link);
  }
}

/** Returns an environment whose PATH has the commands installed in `app` and the Node.js of the tests. */
export function commandEnvironment(app: string): NodeJS.ProcessEnv {
  const PATH = [join(app, 'node_modules', '.bin'), dirname(process.execPath), process.env.PATH].join(delimiter);
  // The npm that runs the tests exports its own directory, which would make npx look there.
  const inherited = Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name));
  return { ...Object.fromEntries(inherited), PATH, no_proxy: '*', npm_config_update_notifier: 'false' };
}
