/** Checks that scripts which use the `keyval` command of a release keep working, with that command and the current one. */

import { execFile } from 'node:child_process';
import { programEntry } from '../cluster/checkout.ts';
import { present, type Version } from './versions.ts';

const RUN_MS_MAX = 120_000;

type Command = readonly [command: string, exitCode: number];

/** The commands that must succeed while nodes restart. Later ones depend on earlier ones, and the list can be repeated. */
const CALLS: readonly Command[] = [
  ['put seat-7 anna --if-absent --ttl 10m', 0],
  ['put seat-7 anna --if-absent', 4],
  ['get seat-7', 0],
  ['incr seats --by 3', 0],
  ['scan --prefix seat --output ndjson', 0],
  ['export --prefix seats', 0],
  ['lock nightly --label night -- sh -c "exit 7"', 7],
  ['cluster settings slow-nodes=warn', 0],
  ['cluster settings ttl-downtime=count', 0],
  ['cluster settings eviction=none', 0],
  ['cluster settings store-merge=immediate', 0],
  ['del seat-7 seats', 0],
  ['get seat-7', 3],
];

/** The reports about all nodes are included here. They may exit with an error while a node is down. */
const COMMANDS: readonly Command[] = [
  ...CALLS,
  ...['locks ls', 'connections', 'status', 'cluster status'].map((name): Command => [`${name} --output json`, 0]),
];

/** The `KEYVAL_` variables that select a cluster and log in to it. */
type Environment = Readonly<Record<string, string>>;

interface Result {
  readonly stdout: string;
  /** Describes an unexpected exit code. The list is empty if the command ended as expected. */
  readonly failures: readonly string[];
}

/** Runs the commands in order with the `keyval` command of `version`. */
export async function runCommands(
  { root }: Version,
  variables: Environment,
  commands: readonly Command[] = CALLS,
): Promise<Result[]> {
  const results: Result[] = [];
  const options = { env: { ...process.env, ...variables }, timeout: RUN_MS_MAX };
  for (const [command, expected] of commands) {
    const { promise, resolve } = Promise.withResolvers<Result>();
    const args = ['-c', `exec "$0" "$1" ${command}`, process.execPath, programEntry('keyval', root)];
    execFile('sh', args, options, (error, stdout, stderr) => {
      const code = error === null ? 0 : (error.code ?? error.signal);
      resolve({ stdout, failures: code === expected ? [] : [`keyval ${command} ended with ${code}: ${stderr}`] });
    });
    results.push(await promise);
  }
  return results;
}

/** Runs the released and the current `keyval` command, and lists the failures and what the current one does not print. */
export async function compareCommands(released: Version, variables: Environment): Promise<string[]> {
  const before = await runCommands(released, variables, COMMANDS);
  const after = await runCommands(present, variables, COMMANDS);
  const omissions = COMMANDS.flatMap(([command], index) => {
    const missing = missingIn((before[index] as Result).stdout, (after[index] as Result).stdout);
    return missing === null ? [] : [`keyval ${command} ${missing}`];
  });
  return [...[...before, ...after].flatMap(({ failures }) => failures), ...omissions];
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
