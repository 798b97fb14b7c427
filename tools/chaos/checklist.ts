/** Collects the results of a scenario's checks. A run fails unless each named check was made at least once. */
import { rounded, tableText } from '../figures.ts';

/** At most this many failures are recorded, because one bug can fail thousands of checks. */
const FAILURES_MAX = 1000;

export class Checklist<Name extends string> {
  readonly #names: readonly Name[];
  readonly #checked: Map<Name, number> = new Map();
  readonly #counted: Map<string, number> = new Map();
  readonly #failures: string[] = [];

  constructor(names: readonly Name[]) {
    this.#names = names;
  }

  /** The failed checks, and the checks that were never made. */
  get failures(): string[] {
    const missing = this.#names.filter((name) => !this.#checked.has(name));
    return [...this.#failures, ...missing.map((name) => `nothing was checked for '${name}'`)];
  }

  /** True if every check has been made. */
  get isComplete(): boolean {
    return this.#checked.size === this.#names.length;
  }

  get text(): string {
    const checks = this.#names.map((name) => [name, rounded(this.#checked.get(name) ?? 0)]);
    const counts = [...this.#counted].map(([name, count]) => [name, rounded(count)]).sort();
    return `${tableText(['check', 'times'], checks)}\n\n${tableText(['observed', 'times'], counts)}`;
  }

  /** Records a check, which has passed if `problem` is null. */
  check(name: Name, problem: string | null): void {
    this.#checked.set(name, (this.#checked.get(name) ?? 0) + 1);
    if (problem !== null) this.fail(problem);
  }

  fail(problem: string): void {
    if (this.#failures.length < FAILURES_MAX) this.#failures.push(problem);
  }

  /** Increments a named statistic. The report shows it, but it cannot fail the run. */
  count(name: string): void {
    this.#counted.set(name, (this.#counted.get(name) ?? 0) + 1);
  }
}
