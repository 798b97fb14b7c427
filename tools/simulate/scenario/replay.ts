/**
 * Converts a subset of a seed's faults to and from the `--only` syntax, so that a minimized run can be replayed from
 * the command line. For example, `--only 3,7:250` selects faults 3 and 7, and shortens fault 7 to 250 ms.
 */
import { KeyvalError } from '../../../src/errors.ts';
import type { Fault } from '../../../src/testing/cluster/faults.ts';

/** Formats `selected` as indexes into `planned`, with the duration of each shortened fault, such as `3,7:250`. */
export function faultsAsText(selected: readonly Fault[], planned: readonly Fault[]): string {
  const unused = new Set(planned.keys());
  const parts = selected.map((fault) => {
    const index = planned.findIndex((other, at) => unused.has(at) && isSame(fault, other));
    unused.delete(index);
    const forMs = planned[index]?.forMs === fault.forMs ? '' : `:${fault.forMs}`;
    return `${index}${forMs}`;
  });
  return parts.join(',');
}

function isSame(a: Fault, b: Fault): boolean {
  return a.kind === b.kind && a.atMs === b.atMs && a.target === b.target && a.peer === b.peer;
}

/** Parses the result of `faultsAsText`. @throws KeyvalError KV_USAGE if the text names no fault of `planned` */
export function faultsOfText(text: string, planned: readonly Fault[]): Fault[] {
  if (text === '') return [];
  return text.split(',').map((part) => {
    const match = /^(\d+)(?::(\d+))?$/.exec(part);
    const fault = match === null ? undefined : planned[Number(match[1])];
    if (match === null || fault === undefined) {
      throw new KeyvalError('KV_USAGE', `--only: '${part}' names none of the ${planned.length} faults of this seed`);
    }
    return match[2] === undefined ? fault : { ...fault, forMs: Number(match[2]) };
  });
}
