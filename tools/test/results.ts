/** The log of results from which `.ci/run` counts the tests and resumes a run. Each line is one result in JSON. */
import { appendFileSync, existsSync, readFileSync } from 'node:fs';

export interface Result {
  /** A test file, or a check such as the smoke run. */
  readonly name: string;
  readonly passed: number;
  /** One line for each failure. */
  readonly failures: readonly string[];
}

/** Appends a result. It starts a new line first, in case a killed run has left an incomplete one. */
export function saveResult(log: string, result: Result): void {
  appendFileSync(log, `\n${JSON.stringify(result)}`);
}

/** Returns the results of each name, with the oldest first. Incomplete lines are ignored. */
export function readResults(log: string): Map<string, Result[]> {
  const lines = existsSync(log) ? readFileSync(log, 'utf8').split('\n') : [];
  const results = lines.flatMap((line): Result[] => {
    try {
      return [JSON.parse(line)];
    } catch {
      return [];
    }
  });
  return Map.groupBy(results, ({ name }) => name);
}
