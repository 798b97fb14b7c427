/** Parses the command line of `npm test` and `npm run test:slow`, and selects the test files. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { root } from '../cluster/checkout.ts';
import { flag, parseOptions, text, usage } from '../options.ts';
import { selectShard, shardOption } from '../shard.ts';
import { REQUIREMENTS, type RequirementName } from './requirements.ts';
import type { Skip } from './skips.ts';
import { recordedTimes } from './times.ts';
import { linuxDetector } from './traits.ts';

export interface Selection {
  readonly isSlow: boolean;
  /** Whether the run includes the lint and type checks. */
  readonly hasChecks: boolean;
  readonly hasTests: boolean;
  /** The path of the log in which the results are saved, or null. */
  readonly resultLog: string | null;
  readonly files: readonly string[];
  /** The slow files that this system cannot run. Fast files declare the requirements of each test instead. */
  readonly skipped: readonly Skip[];
}

/** The assumed duration of a file without a recorded time. */
const UNKNOWN_SECONDS = 2;

/** Returns all slow or all fast test files. */
export function testFiles(isSlow: boolean): string[] {
  return globSync('test/**/*.test.ts', { cwd: root, exclude: (path) => path.endsWith('node_modules') })
    .filter((file) => file.endsWith('.slow.test.ts') === isSlow)
    .sort();
}

/** Returns the selection, or null after `--help`. @throws KeyvalError KV_USAGE if an argument is invalid */
export async function selectTests(
  argv: readonly string[],
  isMet = (name: RequirementName): boolean => REQUIREMENTS[name].isMet(),
): Promise<Selection | null> {
  const options = {
    slow: flag('run the slow tests'),
    shard: shardOption,
    checksOnly: flag('only build, lint and check the types'),
    list: text('a file with further paths, one on each line', null),
    results: text('a file to which the result of each test file is appended', null),
  };
  const about = 'Runs all test files, or those that start with one of the paths.';
  const parsed = await parseOptions({ name: 'test', about, operands: '[PATH...]', options }, argv);
  if (parsed === null) return null;
  const { slow: isSlow, shard, checksOnly, list, results } = parsed.values;
  if (list !== null && !existsSync(list)) throw usage(`--list must name a file, but '${list}' does not exist.`);
  const listed = list === null ? [] : (readFileSync(list, 'utf8').match(/.+/g) ?? []);
  const prefixes = [...parsed.operands, ...listed].map((path) => relative(root, path));
  const matching = testFiles(isSlow).filter(
    (file) => prefixes.length === 0 || prefixes.some((prefix) => file.startsWith(prefix)),
  );
  const unmatched = prefixes.find((prefix) => !matching.some((file) => file.startsWith(prefix)));
  if (unmatched !== undefined)
    throw usage(`No ${isSlow ? 'slow' : 'fast'} test file starts with '${unmatched}'; pass a file or folder in test/.`);
  const times = recordedTimes();
  const files = selectShard(matching, shard, (file) => times[file]?.[0] ?? UNKNOWN_SECONDS);
  const missing = (['linux', 'loopback-addresses'] as const).filter((name) => isSlow && !isMet(name));
  const skipped = missing.length === 0 ? [] : files.filter(linuxDetector(root));
  return {
    isSlow,
    hasChecks: checksOnly || (!isSlow && prefixes.length === 0 && shard.index === 1),
    hasTests: !checksOnly,
    resultLog: results,
    files: files.filter((file) => !skipped.includes(file)),
    skipped: skipped.map((title) => ({ title, missing })),
  };
}
