/** Reads the differences from the output of ava and the compiler, and compares them with the accepted ones. */

export interface Difference {
  readonly file: string;
  /** The title of a failed test, or the line and code of a type error, such as `12: TS2339`. */
  readonly what: string;
  readonly detail: string;
}

export interface Accepted {
  readonly suite: string;
  readonly reason: string;
  /** The `what` of each difference, by file. */
  readonly files: Readonly<Record<string, readonly string[]>>;
}

export interface Output {
  readonly hasFailed: boolean;
  readonly text: string;
}

export interface TestResults {
  readonly tests: number;
  readonly differences: readonly Difference[];
}

/** Reads ava's TAP output for one file. A skipped test is a difference too, because it shows nothing. */
export function readTestResults(file: string, { hasFailed, text }: Output): TestResults {
  const results = [...text.matchAll(/^(not )?ok \d+ - (.*)((?:\n(?: .*)?$)*)/gm)];
  const differences = results
    .filter(([, not, title]) => not !== undefined || title?.endsWith('# SKIP'))
    .map(([, , what = '', detail = '']) => ({ file, what, detail }));
  const isComplete = results.length > 0 && /^1\.\.\d+$/m.test(text);
  if (!isComplete || (hasFailed && differences.length === 0))
    differences.push({ file, what: 'ava did not complete the file', detail: text });
  return { tests: results.length, differences };
}

/** Reads the compiler's errors. Throws if it failed without naming a line. */
export function readTypeErrors({ hasFailed, text }: Output): Difference[] {
  const errors = [...text.matchAll(/^(\S+)\((\d+),\d+\): error (TS\d+): (.*(?:\n .*)*)/gm)];
  if (hasFailed && errors.length === 0) throw new Error(`the compiler failed:\n${text}`);
  return errors.map(([, file = '', line, code, detail = '']) => ({ file, what: `${line}: ${code}`, detail }));
}

export function isAccepted({ file, what }: Difference, accepted: readonly Accepted[]): boolean {
  return accepted.some(({ files }) => files[file]?.includes(what));
}

/** Returns the accepted differences that did not occur. */
export function findOutdated(differences: readonly Difference[], accepted: readonly Accepted[]): Difference[] {
  const detail = 'This no longer differs. Remove it from tools/compatibility/accepted.ts.';
  return accepted
    .flatMap(({ files }) => Object.entries(files))
    .flatMap(([file, list]) => list.map((what) => ({ file, what, detail })))
    .filter(({ file, what }) => !differences.some((found) => found.file === file && found.what === what));
}
