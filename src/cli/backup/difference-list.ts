/** Prints the keys that `keyval restore --compare` finds as they arrive, followed by its summary. */
import { bytesField, type Document, type Format, jsonText, oneLine, printResult } from '../shared/output.ts';
import { print } from '../shared/streams.ts';
import type { Difference } from './comparison.ts';

export class DifferenceList {
  readonly #format: Format;
  #isEmpty = true;

  constructor(format: Format) {
    this.#format = format;
  }

  add(differences: readonly Difference[]): Promise<void> {
    let text = '';
    for (const difference of differences) {
      text += this.#textOf(difference);
      this.#isEmpty = false;
    }
    return print(text);
  }

  /** Prints the summary. In JSON, its fields complete the document that `add` has started. */
  finish(summary: Document, line: string): Promise<void> {
    if (this.#format !== 'json') return printResult(this.#format, summary, line);
    return print(this.#isEmpty ? jsonText({ differences: [], ...summary }) : `\n  ],${jsonText(summary).slice(1)}`);
  }

  #textOf({ key, state }: Difference): string {
    if (this.#format === 'table') return `${state}\t${oneLine(key)}\n`;
    const json = JSON.stringify({ ...bytesField('key', key), state });
    if (this.#format === 'ndjson') return `${json}\n`;
    return `${this.#isEmpty ? '{\n  "differences": [' : ','}\n    ${json}`;
  }
}
