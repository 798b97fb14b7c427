/**
 * A pull parser for JSON text. Unlike `JSON.parse`, it tracks the line of every entry, accepts several consecutive
 * documents and detects duplicate members. Every method throws InputError on invalid JSON.
 */
import { InputError, quoted } from './input-error.ts';
import { LineCounter } from './text.ts';

/** The members of an object, by their normalised names. */
export type Members = ReadonlyMap<string, unknown>;

const NOT_SPACE = /[^ \t\r\n]/g;
const END_OF_LITERAL = /[\s,\]}]/g;
const STRUCTURE = /["[\]{}]/g;

/**
 * Returns a member or column name without case and word separators, so that `ttlMs`, `TTL_MS` and `TTL (ms)` are equal.
 */
export function normalizeName(name: string): string {
  return name.toLowerCase().replace(/[\s_()-]/g, '');
}

export class JsonCursor {
  readonly #text: string;
  readonly #lines: LineCounter;
  #at: number;

  constructor(text: string, start = 0) {
    this.#text = text;
    this.#lines = new LineCounter(text);
    this.#at = start;
  }

  get line(): number {
    return this.#lines.lineAt(this.#at);
  }

  /** Skips white space and returns the next character, or '' at the end of the text. */
  peek(): string {
    this.#at = this.#find(NOT_SPACE, this.#at);
    return this.#text.charAt(this.#at);
  }

  /** Yields once per element of an array. The caller must consume the element before continuing. */
  *elements(): Generator<void> {
    this.#expect('[');
    if (this.#take(']')) return;
    do yield;
    while (this.#take(','));
    this.#expect(']', "',' or ']'");
  }

  /** Yields the name of each member of an object as it is written. The caller must read the member's value. */
  *exactNames(): Generator<string> {
    this.#expect('{');
    if (this.#take('}')) return;
    do {
      if (this.peek() !== '"') throw this.#unexpected('a member name in double quotes');
      const name = this.value() as string;
      this.#expect(':');
      yield name;
    } while (this.#take(','));
    this.#expect('}', "',' or '}'");
  }

  /** Does the same as `exactNames`, but normalises the names and rejects a repeated one. */
  *names(): Generator<string> {
    const seen = new Set<string>();
    for (const exact of this.exactNames()) {
      const name = normalizeName(exact);
      if (seen.has(name)) throw new InputError(this.line, `the member ${quoted(name)} appears twice in one object`);
      seen.add(name);
      yield name;
    }
  }

  /**
   * Yields once per top-level value, or once per element if the value is an array. The caller must consume each value.
   */
  *entries(): Generator<void> {
    while (this.peek() !== '') {
      if (this.peek() === '[') yield* this.elements();
      else yield;
    }
  }

  /**
   * Reads an object, and returns it with the line on which it starts. A number or a boolean in the member `textMember`
   * is returned as text.
   */
  object(textMember?: string): { readonly line: number; readonly members: Members } {
    this.peek();
    const { line } = this;
    const members = new Map<string, unknown>();
    for (const name of this.names()) {
      members.set(name, name === textMember && this.isAtScalar() ? this.text() : this.value());
    }
    return { line, members };
  }

  /** Moves past a value without validating it, and returns the offset at which it starts. */
  skip(): number {
    const first = this.peek();
    const start = this.#at;
    if (first === '"') this.#at = this.#endOfString(start);
    else this.#at = first === '{' || first === '[' ? this.#endOfNested(start) : this.#find(END_OF_LITERAL, start);
    if (this.#at === start) throw this.#unexpected('a value');
    return start;
  }

  value(): unknown {
    const start = this.skip();
    let value: unknown;
    try {
      value = JSON.parse(this.#text.slice(start, this.#at));
    } catch {
      throw new InputError(this.#lines.lineAt(start), 'a value is not valid JSON; check its quotes and escapes');
    }
    if (typeof value !== 'string' || value.isWellFormed()) return value;
    throw new InputError(this.line, 'a string contains half of a surrogate pair');
  }

  /** Returns true unless the next value is an object, an array or null. */
  isAtScalar(): boolean {
    return !/[{[n]/.test(this.peek());
  }

  /** Reads a value, and returns the content of a string or the source of anything else, so that numbers keep all digits. */
  text(): string {
    this.peek();
    const start = this.#at;
    const value = this.value();
    return typeof value === 'string' ? value : this.#text.slice(start, this.#at);
  }

  #endOfString(start: number): number {
    for (let quote = this.#text.indexOf('"', start + 1); quote >= 0; quote = this.#text.indexOf('"', quote + 1)) {
      let backslashes = 0;
      while (this.#text[quote - backslashes - 1] === '\\') backslashes += 1;
      if (backslashes % 2 === 0) return quote + 1;
    }
    throw this.#truncated();
  }

  #endOfNested(start: number): number {
    let depth = 0;
    for (let at = start; at < this.#text.length; at = this.#find(STRUCTURE, at)) {
      const character = this.#text[at];
      at = character === '"' ? this.#endOfString(at) : at + 1;
      if (character !== '"') depth += character === '{' || character === '[' ? 1 : -1;
      if (depth === 0) return at;
    }
    throw this.#truncated();
  }

  #find(pattern: RegExp, from: number): number {
    pattern.lastIndex = from;
    return pattern.test(this.#text) ? pattern.lastIndex - 1 : this.#text.length;
  }

  #take(character: string): boolean {
    if (this.peek() !== character) return false;
    this.#at += 1;
    return true;
  }

  #expect(character: string, expected = `'${character}'`): void {
    if (!this.#take(character)) throw this.#unexpected(expected);
  }

  #unexpected(expected: string): InputError {
    if (this.peek() === '') return this.#truncated();
    const problem = `expected ${expected}, got '${this.peek()}'; the input must contain nothing but valid JSON`;
    return new InputError(this.line, problem);
  }

  #truncated(): InputError {
    const error = new InputError(this.line, 'the JSON ends too early; the input is truncated');
    this.#at = this.#text.length;
    return error;
  }
}
