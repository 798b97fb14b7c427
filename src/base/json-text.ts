/**
 * JSON (RFC 8259) as people write it into files: the value, and where in the text each part of it stands, so that a
 * mistake can be pointed at. `JSON.parse` names no line for most mistakes, and takes the second of two members of one
 * name without a word; here that is a mistake too.
 */
import { finish, StepCounter, type Steps } from './steps.ts';

/** Both count from 1. */
export interface Place {
  readonly line: number;
  readonly column: number;
}

export type JsonPath = readonly (string | number)[];

export class JsonMistake extends Error {
  readonly place: Place;

  constructor(message: string, place: Place) {
    super(message);
    this.place = place;
  }
}

export class JsonDocument {
  readonly value: unknown;
  readonly #text: string;

  /** @throws JsonMistake */
  constructor(text: string) {
    this.value = finish(readJson(text));
    this.#text = text;
  }

  /** Returns where the value at `path` starts. If there is no such value, returns where its nearest ancestor starts. */
  placeOf(path: JsonPath): Place {
    return finish(locateInJson(this.#text, path));
  }
}

/** Parses `text` in small steps. @throws JsonMistake */
export function readJson(text: string): Steps<unknown> {
  return new Reader(text, []).document();
}

/** Computes `JsonDocument.placeOf` in small steps. It parses `text` again, so that valid files need no table of offsets. */
export function* locateInJson(text: string, path: JsonPath): Steps<Place> {
  const reader = new Reader(text, path);
  yield* reader.document();
  return placeAt(text, reader.soughtOffset);
}

/** Far more than any configuration has; the reader calls itself for each. */
const DEPTH_MAX = 64;

const BLANKS = /[ \t\n\r]*/y;
const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const WORD = /[A-Za-z_$][\w$]*/y;
// biome-ignore lint/suspicious/noControlCharactersInRegex: JSON forbids them in texts, and this says so
const TEXT_START = /"(?:[^"\\\u0000-\u001f]|\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4}))*/y;

const words: ReadonlyMap<string, unknown> = new Map<string, unknown>([
  ['true', true],
  ['false', false],
  ['null', null],
]);

class Reader {
  /** The offset of the value at the sought path, or of its nearest ancestor. */
  soughtOffset = 0;
  readonly #text: string;
  readonly #sought: JsonPath;
  readonly #path: (string | number)[] = [];
  readonly #counter: StepCounter = new StepCounter();
  #at = 0;

  constructor(text: string, sought: JsonPath) {
    this.#text = text;
    this.#sought = sought;
  }

  *document(): Steps<unknown> {
    const value = yield* this.#value();
    this.#skipBlanks();
    if (this.#at < this.#text.length) this.#fail(`${this.#found()} behind the end of the document`);
    return value;
  }

  *#value(): Steps<unknown> {
    if (this.#counter.count()) yield;
    this.#skipBlanks();
    if (this.#path.every((step, depth) => step === this.#sought[depth])) this.soughtOffset = this.#at;
    if (this.#path.length > DEPTH_MAX) this.#fail(`nested more than ${DEPTH_MAX} deep`);
    const next = this.#text[this.#at];
    if (next === '{') return yield* this.#object();
    if (next === '[') return yield* this.#array();
    if (next === '"') return this.#string();
    const number = this.#match(NUMBER);
    if (number !== null) return Number(number);
    return this.#word();
  }

  #word(): unknown {
    const start = this.#at;
    const word = this.#match(WORD);
    if (word !== null && words.has(word)) return words.get(word);
    this.#at = start;
    return this.#fail(`a value should stand here, not ${this.#found()}${this.#hint()}`);
  }

  *#object(): Steps<unknown> {
    const members = new Map<string, unknown>();
    this.#at += 1;
    if (this.#take('}')) return {};
    do {
      const start = this.#beforeNext('}');
      if (this.#text[start] !== '"')
        this.#fail(`the name of a member in double quotes should stand here, not ${this.#found()}${this.#hint()}`);
      const name = this.#string();
      if (members.has(name)) this.#fail(`the member ${JSON.stringify(name)} stands here a second time`, start);
      if (!this.#take(':')) this.#fail(`a : should stand behind the name of a member, not ${this.#found()}`);
      this.#path.push(name);
      members.set(name, yield* this.#value());
      this.#path.pop();
    } while (this.#take(','));
    if (!this.#take('}')) this.#fail(`a , or } should stand here, not ${this.#found()}${this.#hint()}`);
    return Object.fromEntries(members);
  }

  *#array(): Steps<unknown> {
    const entries: unknown[] = [];
    this.#at += 1;
    if (this.#take(']')) return entries;
    do {
      this.#beforeNext(']');
      this.#path.push(entries.length);
      entries.push(yield* this.#value());
      this.#path.pop();
    } while (this.#take(','));
    if (!this.#take(']')) this.#fail(`a , or ] should stand here, not ${this.#found()}${this.#hint()}`);
    return entries;
  }

  /** Where the next member or entry begins. */
  #beforeNext(close: string): number {
    this.#skipBlanks();
    if (this.#text[this.#at] === close) this.#fail(`a comma with nothing between it and the ${close}`);
    return this.#at;
  }

  #string(): string {
    const start = this.#at;
    const text = this.#match(TEXT_START) ?? '';
    const stop = this.#text[this.#at];
    if (stop === '\\') this.#fail('JSON does not know this escape');
    if (stop === undefined || stop === '\n' || stop === '\r') this.#fail('a text without its closing "', start);
    if (stop !== '"') this.#fail(`a text cannot hold ${this.#found()} as it is`);
    this.#at += 1;
    return JSON.parse(`${text}"`) as string;
  }

  #take(sign: string): boolean {
    this.#skipBlanks();
    if (this.#text[this.#at] !== sign) return false;
    this.#at += 1;
    return true;
  }

  #skipBlanks(): void {
    BLANKS.lastIndex = this.#at;
    if (BLANKS.test(this.#text)) this.#at = BLANKS.lastIndex;
  }

  #match(form: RegExp): string | null {
    form.lastIndex = this.#at;
    const match = form.exec(this.#text);
    if (match === null) return null;
    this.#at = form.lastIndex;
    return match[0];
  }

  /** What stands at the place, in words. */
  #found(): string {
    const code = this.#text.codePointAt(this.#at);
    if (code === undefined) return 'the end of the file';
    WORD.lastIndex = this.#at;
    const word = WORD.exec(this.#text)?.[0];
    if (word !== undefined && word.length <= 20) return word;
    return code <= 0x20 || code === 0x7f
      ? `the character U+${code.toString(16).toUpperCase().padStart(4, '0')}`
      : String.fromCodePoint(code);
  }

  #hint(): string {
    const next = this.#text[this.#at];
    if (next === '/' || next === '#') return '; JSON has no comments';
    if (next === "'") return '; texts stand in double quotes';
    return '';
  }

  #fail(message: string, at: number = this.#at): never {
    throw new JsonMistake(message, placeAt(this.#text, at));
  }
}

function placeAt(text: string, offset: number): Place {
  const before = text.slice(0, offset);
  return { line: before.split('\n').length, column: offset - before.lastIndexOf('\n') };
}
