/**
 * Parses a history line by line and pairs each response (`ret`) with its request (`call`). The lines may be in any
 * order, because several threads may write to the same file.
 */

import { type KeyvalError, usage } from '../../../errors.ts';
import { asFields, type Fields, LineError } from './fields.ts';
import { type Answer, answer, parseCall, parseReply } from './line-parser.ts';
import { defaultMeta, type Meta, parseMeta } from './meta.ts';
import type { Operation } from './operation.ts';

export interface History {
  /** The file name or another label for the input, used in messages. */
  readonly source: string;
  readonly meta: Meta;
  /** All operations, in the order in which their `call` lines appear. */
  readonly operations: readonly Operation[];
}

/**
 * Parses the lines of a history.
 * @param lines The lines without line terminators. Empty lines are skipped.
 * @throws KeyvalError KV_USAGE if a line is not valid kvh/1 or the history has no operations.
 */
export function readHistory(lines: Iterable<string>, source: string): History {
  const reader = new HistoryReader(source);
  for (const line of lines) reader.take(line);
  return reader.end();
}

class HistoryReader {
  readonly #source: string;
  readonly #operations: Operation[] = [];
  readonly #byId = new Map<number, Operation>();
  readonly #answered = new Set<number>();
  /** The responses whose `call` line has not been read yet, by operation ID. */
  readonly #early = new Map<number, Answer>();
  #meta: Meta | null = null;
  #line = 0;

  constructor(source: string) {
    this.#source = source;
  }

  take(line: string): void {
    this.#line++;
    if (line.trim() === '') return;
    try {
      this.#takeJson(asFields(JSON.parse(line), 'the line'));
    } catch (error) {
      if (error instanceof LineError || error instanceof SyntaxError) throw this.#malformed(this.#line, error.message);
      throw error;
    }
  }

  end(): History {
    for (const early of this.#early.values())
      throw this.#malformed(early.line, `id ${early.id} has a "ret" line but no "call" line`);
    if (this.#operations.length === 0) throw this.#malformed(this.#line, 'the history contains no operations');
    const meta = this.#meta ?? defaultMeta;
    for (const operation of this.#operations) operation.settle(meta.skewNs, meta.lateNs);
    return { source: this.#source, meta, operations: this.#operations };
  }

  #takeJson(json: Fields): void {
    const type = json.t;
    if (type === 'call') this.#takeCall(parseCall(json, this.#line));
    else if (type === 'ret') this.#takeReply(parseReply(json, this.#line));
    else if (type === 'meta') this.#takeMeta(json);
    else if (type !== 'note') throw new LineError(`"t" is ${JSON.stringify(type)}; it must be call, ret, meta or note`);
  }

  #takeCall(operation: Operation): void {
    const { id } = operation;
    if (this.#byId.has(id))
      throw new LineError(`id ${id} has more than one "call" line; each operation needs a unique id`);
    this.#byId.set(id, operation);
    this.#operations.push(operation);
    const early = this.#early.get(id);
    if (early === undefined) return;
    this.#early.delete(id);
    answer(operation, early);
  }

  #takeReply(reply: Answer): void {
    if (this.#answered.has(reply.id)) throw new LineError(`id ${reply.id} has more than one "ret" line`);
    this.#answered.add(reply.id);
    const operation = this.#byId.get(reply.id);
    if (operation === undefined) this.#early.set(reply.id, reply);
    else answer(operation, reply);
  }

  #takeMeta(json: Fields): void {
    if (this.#meta !== null) throw new LineError('the history has more than one "meta" line');
    this.#meta = parseMeta(json);
  }

  #malformed(line: number, message: string): KeyvalError {
    return usage(`${this.#source}:${line}: ${message}`);
  }
}
