/** An error in an import's input, with its line number. `convert` wraps it in a KeyvalError that names the format. */
export class InputError extends Error {
  constructor(line: number, problem: string) {
    super(`line ${line}: ${problem}`);
  }
}

const QUOTED_LENGTH_MAX = 60;

/**
 * Returns a name from the input in quotes, shortened for a message. Messages never contain values, which may be
 * secrets.
 */
export function quoted(name: string, lengthMax: number = QUOTED_LENGTH_MAX): string {
  return `'${name.length > lengthMax ? `${name.slice(0, lengthMax)}…` : name}'`;
}
