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
  const reader = new HistoryReader();
  const malformed = (line: number, message: string): KeyvalError => usage(`${source}:${line}: ${message}`);
  let line = 0;
  for (const text of lines) {
    line++;
    if (text.trim() === '') continue;
    try {
      reader.take(asFields(JSON.parse(text), 'the line'), line);
    } catch (error) {
      if (error instanceof LineError || error instanceof SyntaxError) throw malformed(line, error.message);
      throw error;
    }
  }
  for (const early of reader.early.values())
    throw malformed(early.line, `id ${early.id} has a "ret" line but no "call" line`);
  const operations = [...reader.byId.values()];
  if (operations.length === 0) throw malformed(line, 'the history contains no operations');
  const meta = reader.meta ?? defaultMeta;
  for (const operation of operations) operation.settle(meta.skewNs, meta.lateNs);
  return { source, meta, operations };
}

class HistoryReader {
  readonly byId = new Map<number, Operation>();
  readonly #answered = new Set<number>();
  /** The responses whose `call` line has not been read yet, by operation ID. */
  readonly early = new Map<number, Answer>();
  meta: Meta | null = null;

  take(json: Fields, line: number): void {
    const type = json.t;
    if (type === 'call') this.#takeCall(parseCall(json, line));
    else if (type === 'ret') this.#takeReply(parseReply(json, line));
    else if (type === 'meta') this.#takeMeta(json);
    else if (type !== 'note') throw new LineError(`"t" is ${JSON.stringify(type)}; it must be call, ret, meta or note`);
  }

  #takeCall(operation: Operation): void {
    const { id } = operation;
    if (this.byId.has(id))
      throw new LineError(`id ${id} has more than one "call" line; each operation needs a unique id`);
    this.byId.set(id, operation);
    const early = this.early.get(id);
    if (early === undefined) return;
    this.early.delete(id);
    answer(operation, early);
  }

  #takeReply(reply: Answer): void {
    if (this.#answered.has(reply.id)) throw new LineError(`id ${reply.id} has more than one "ret" line`);
    this.#answered.add(reply.id);
    const operation = this.byId.get(reply.id);
    if (operation === undefined) this.early.set(reply.id, reply);
    else answer(operation, reply);
  }

  #takeMeta(json: Fields): void {
    if (this.meta !== null) throw new LineError('the history has more than one "meta" line');
    this.meta = parseMeta(json);
  }
}
