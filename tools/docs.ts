/** `npm run docs`: builds a site with the manual and the API reference in `.docs/`, or in the given folder. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';

const folder = join(import.meta.dirname, 'docs');

/** Runs a program in tools/docs/, and exits if it fails. */
function run(program: string, ...args: string[]): void {
  const { status, error } = spawnSync(program, args, { cwd: folder, stdio: 'inherit' });
  if (error) console.error(`Cannot run ${program}: ${error.message}`);
  if (status !== 0) process.exit(status ?? 1);
}

/** Installs the site's packages, unless they were installed from the same lock file. Later builds need no network. */
function installPackages(): void {
  const lock = readFileSync(join(folder, 'package-lock.json'), 'utf8');
  const installedLock = join(folder, 'node_modules', '.installed-lock.json');
  if (existsSync(installedLock) && readFileSync(installedLock, 'utf8') === lock) return;
  console.log("Installing the site's packages from tools/docs/package-lock.json …");
  run(
    'npm',
    'ci',
    '--prefix',
    folder,
    '--include=dev',
    '--ignore-scripts',
    '--prefer-offline',
    '--no-audit',
    '--no-fund',
  );
  writeFileSync(installedLock, lock);
}

installPackages();
run(process.execPath, 'build.ts', resolve(process.argv[2] ?? join(import.meta.dirname, '../.docs')));
