/**
 * Checks that code written for a released version still works. Runs `program.ts` with each client library against each
 * node version, runs the released README's examples with the current library, and compares the results of CLI commands
 * between versions.
 */

import { execFile } from 'node:child_process';
import { cp, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Check, expectNone, expectNoneAmong } from '../chaos/check.ts';
import type { Say } from '../chaos/scene.ts';
import { loopbackAddresses } from '../cluster/addresses.ts';
import { nodeEntry } from '../cluster/checkout.ts';
import { ProcessCluster } from '../cluster/cluster.ts';
import { present, type Version } from './versions.ts';

const RUN_MS_MAX = 120_000;
const PROGRAM: readonly string[] = ['tools', 'upgrade', 'program.ts'];
const TAIL_LINES = 6;
/** A program that re-enters a lock of `withLock` gets this warning once (L22). */
export const REENTRY_WARNING: RegExp = /^.* KeyvalWarning: a call re-entered the lock .*\n\(Use .*\n/;

/** The CLI commands whose results are compared between versions. Later commands depend on earlier ones. */
const COMMANDS: readonly string[] = [
  'put seat-7 anna --if-absent --ttl 10m',
  'put seat-7 anna --if-absent',
  'get seat-7',
  'get nothing',
  'cas seat-7 1 berta',
  'incr seat-7',
  'incr seats --by 3',
  'scan --prefix seat --output ndjson',
  'export --prefix seats',
  'digest seats',
  'check --output json',
  'del seats',
  'del seats',
  'lock nightly --wait 0 --lease 2s --label night -- sh -c "test -n $KEYVAL_FENCE; exit 7"',
  'locks ls --output json',
  'locks why nightly',
  'locks break nightly --yes',
  'status --output json',
  'cluster status --output json',
  'cluster members --output json',
  'status',
  'ping',
  'get',
  'put a b --no-such-option',
  'del seat-7',
];

/** The two oldest releases print the first of these phrases in `locks why`, and all later releases the second. */
const REWORDING = ['nothing is known of a loss of', 'no loss is recorded for'] as const;

export interface ProgramsOptions {
  readonly folder: string;
  readonly port: number;
  /** Whether to also run the README's examples and compare the CLI commands of both versions. */
  readonly all: boolean;
  readonly say: Say;
}

export async function runPrograms(released: Version, options: ProgramsOptions): Promise<Check[]> {
  const { folder, port, all, say } = options;
  const program = join(released.root, ...PROGRAM);
  await mkdir(join(program, '..'), { recursive: true });
  await cp(join(present.root, ...PROGRAM), program);
  say('a program of the released version, with either library');
  const old = await withNodes(released, { folder, port }, (endpoints) => runAt(present, released, endpoints));
  const fresh = await withNodes(present, { folder, port: port + 1 }, async (endpoints) => {
    const checks = [await runAt(released, present, endpoints), await runAt(present, present, endpoints)];
    if (!all) return checks;
    say('the examples of the released README, and its commands');
    return [...checks, await runExamples(released, folder, endpoints), await compareCommands(released, endpoints)];
  });
  return [old, ...fresh];
}

/** Runs `use` with a cluster of three nodes of this version. */
async function withNodes<T>(
  version: Version,
  { folder, port }: Pick<ProgramsOptions, 'folder' | 'port'>,
  use: (endpoints: readonly string[]) => Promise<T>,
): Promise<T> {
  await using cluster = await ProcessCluster.start({
    addresses: loopbackAddresses(3, port, 24),
    folder: join(folder, `${version.name}-nodes`),
    args: ['--partitions', '16'],
    hasState: true,
    entry: nodeEntry(version.root),
  });
  return await use(cluster.endpoints);
}

interface Ended {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

function run(
  command: string,
  args: readonly string[],
  cwd: string,
  env: Readonly<Record<string, string>> = {},
): Promise<Ended> {
  return new Promise((resolve) => {
    const options = { cwd, env: { ...process.env, ...env }, timeout: RUN_MS_MAX };
    execFile(command, args, options, (error, stdout, stderr) => {
      const code = typeof error?.code === 'number' ? error.code : error === null ? 0 : -1;
      resolve({ code, stdout, stderr });
    });
  });
}

function complaint({ code, stderr }: Ended): string[] {
  if (code === 0 && stderr.replace(REENTRY_WARNING, '') === '') return [];
  return [`exit code ${code}: ${stderr.trimEnd().split('\n').slice(0, TAIL_LINES).join(' / ')}`];
}

async function runAt(client: Version, nodes: Version, endpoints: readonly string[]): Promise<Check> {
  const ended = await run(process.execPath, [join(client.root, ...PROGRAM), ...endpoints], client.root);
  return expectNone(`a program with the ${client.name} library at ${nodes.name} nodes`, complaint(ended));
}

async function runExamples(released: Version, folder: string, endpoints: readonly string[]): Promise<Check> {
  const app = join(folder, 'app');
  const installed = join(app, 'node_modules', 'keyval');
  await mkdir(installed, { recursive: true });
  const exports = { '.': './index.js', './testing': './testing.js' };
  await writeFile(join(installed, 'package.json'), JSON.stringify({ name: 'keyval', type: 'module', exports }));
  await writeFile(join(installed, 'index.js'), `export * from '${join(present.root, 'src', 'index.ts')}';`);
  await writeFile(
    join(installed, 'testing.js'),
    `export * from '${join(present.root, 'src', 'testing', 'index.ts')}';`,
  );
  const readme = await readFile(join(released.root, 'README.md'), 'utf8');
  const examples = [...readme.matchAll(/```js\n(.*?)```/gs)].map(([, code = '']) => code);
  const found: string[] = [];
  for (const [index, code] of examples.entries()) {
    const file = join(app, `example-${index + 1}.mjs`);
    const [first = ''] = endpoints;
    const hosts = new Map(endpoints.map((endpoint, at) => [`127.0.0.${at + 1}`, endpoint]));
    await writeFile(
      file,
      code.replaceAll(/127\.0\.0\.\d/g, (host) => hosts.get(host) ?? first),
    );
    found.push(...complaint(await run(process.execPath, [file], app)).map((text) => `example ${index + 1}: ${text}`));
  }
  return expectNoneAmong(examples.length, `${examples.length} examples of the released README`, found);
}

/** Runs the released and the current CLI against current nodes, and compares the results of each command. */
async function compareCommands(released: Version, endpoints: readonly string[]): Promise<Check> {
  const env = { KEYVAL_ENDPOINTS: endpoints.join(','), KEYVAL_RUN: process.execPath };
  const endsOf = async ({ root }: Version): Promise<Ended[]> => {
    const ends: Ended[] = [];
    const launcher = join(root, 'src', 'cli', 'keyval.ts');
    for (const command of COMMANDS)
      ends.push(await run('sh', ['-c', `"$KEYVAL_RUN" ${launcher} ${command}`], root, env));
    return ends;
  };
  const before = await endsOf(released);
  const after = await endsOf(present);
  const found = COMMANDS.flatMap((command, index) => {
    const [one, other] = [before[index] as Ended, after[index] as Ended];
    if (one.code !== other.code) return [`keyval ${command}: exit code ${other.code} instead of ${one.code}`];
    const missing = missingIn(one.stdout.replace(...REWORDING), other.stdout);
    return missing === null ? [] : [`keyval ${command}: ${missing}`];
  });
  return expectNone(`${COMMANDS.length} commands end and print as they did`, found);
}

/**
 * Compares the output of a CLI command in the released version (`before`) and the current one (`after`), and describes
 * what is missing, or returns null. JSON output must keep every field, because programs parse it. For plain text, only
 * the first word is compared.
 */
function missingIn(before: string, after: string): string | null {
  if (!/^[{[]/.test(before)) return wordIn(before) === wordIn(after) ? null : `prints ${after}`;
  const names = namesIn(after);
  const missing = [...namesIn(before)].filter((name) => !names.has(name));
  return missing.length === 0 ? null : `does not print ${missing.join(', ')}`;
}

function wordIn(text: string): string {
  return /^[a-z]*/i.exec(text)?.[0] ?? '';
}

function namesIn(json: string): Set<string> {
  return new Set([...json.matchAll(/"([^"]+)":/g)].map(([, name = '']) => name));
}
