/**
 * Reads the JSON formats of an import with jsonc-parser. Unlike `JSON.parse`, it reports the line of every value, accepts
 * several consecutive documents and detects duplicate members. It builds no tree, so memory use stays near the size of
 * the text.
 */
import { describeSyntaxError } from '../../json/json-text.ts';
import { printParseErrorCode, visit } from '../../json/jsonc.ts';
import { InputError, quoted } from './input-error.ts';
import { normalizeName } from './table-layout.ts';

export interface JsonValue {
  readonly type: 'object' | 'array' | 'string' | 'null' | 'scalar';
  readonly parent: JsonValue | null;
  /** The name of the member as it is written, or '' if the parent is not an object. */
  readonly name: string;
  readonly line: number;
  readonly start: number;
  /** The offset after the value. That of an object or an array is set when the value ends. */
  end: number;
}

export interface JsonVisitor {
  /** Continues after an invalid escape sequence or character in a string. Such a member name is reported as ''. */
  readonly skipsStringErrors?: boolean;
  onStart?(value: JsonValue): void;
  onEnd(value: JsonValue): void;
}

/** The members of an object, by their normalised names. */
export type Members = ReadonlyMap<string, unknown>;

export class TruncatedJsonError extends InputError {
  constructor(line: number) {
    super(line, 'the JSON ends too early; the input is truncated');
  }
}

/** The maximum nesting depth. It protects the stack, because jsonc-parser recurses per level. */
const DEPTH_MAX = 1000;
/** Matches a stretch of text with a bounded number of escape sequences. */
const ESCAPES = /(?:\\.[^\\]*){1,4096}/gs;
const STRING_ERRORS: readonly string[] = ['InvalidEscapeCharacter', 'InvalidUnicode', 'InvalidCharacter'];
const VALID_ESCAPE = /\\(?:["\\/bfnrt]|u(?=[\dA-Fa-f]{4}))/;

/**
 * Passes every value of the documents in `text` to `visitor`, in the order of the text.
 * @throws InputError if the text is not valid JSON.
 */
export function visitJson(text: string, visitor: JsonVisitor): void {
  // jsonc-parser needs about 100 bytes of memory for each escape sequence of a string, as does a single `replace`. The
  // sequences are therefore hidden from it, a few at a time, and `JSON.parse` decodes them.
  const masked = text.replace(ESCAPES, (stretch) => stretch.split(VALID_ESCAPE).join('__'));
  const open: JsonValue[] = [];
  let name = '';
  let invalidStringAt = -1;
  /** The offset and the line at which the current document starts, and those of the next one. */
  let base = { offset: 0, line: 1 };
  let next: typeof base | null = base;
  const start = (type: JsonValue['type'], offset: number, length: number, line: number): JsonValue => {
    const at = base.offset + offset;
    const value = { type, parent: open.at(-1) ?? null, name, line: base.line + line, start: at, end: at + length };
    name = '';
    if (open.length > DEPTH_MAX)
      throw new InputError(value.line, `the JSON is nested more than ${DEPTH_MAX} levels deep`);
    visitor.onStart?.(value);
    return value;
  };
  const onClose = (offset: number, length: number, line: number): void => {
    if (length === 0) throw new TruncatedJsonError(base.line + line);
    const value = open.pop() as JsonValue;
    value.end = base.offset + offset + length;
    visitor.onEnd(value);
  };
  const callbacks: Parameters<typeof visit>[1] = {
    onObjectBegin: (offset, length, line) => void open.push(start('object', offset, length, line)),
    onArrayBegin: (offset, length, line) => void open.push(start('array', offset, length, line)),
    onObjectEnd: onClose,
    onArrayEnd: onClose,
    onObjectProperty(_, offset, length) {
      const at = base.offset + offset;
      name = at === invalidStringAt ? '' : JSON.parse(text.slice(at, at + length));
    },
    onLiteralValue(literal, offset, length, line) {
      const type = literal === null ? 'null' : typeof literal === 'string' ? 'string' : 'scalar';
      visitor.onEnd(start(type, offset, length, line));
    },
    onError(code, offset, length, line) {
      const at = { offset: base.offset + offset, line: base.line + line };
      if (printParseErrorCode(code) === 'EndOfFileExpected') next = at;
      else if (open.length > 0 && at.offset + length >= text.length && !/[}\]]/.test(text.charAt(at.offset)))
        throw new TruncatedJsonError(at.line);
      else if (visitor.skipsStringErrors && STRING_ERRORS.includes(printParseErrorCode(code)))
        invalidStringAt = at.offset;
      else throw new InputError(at.line, `invalid JSON: ${describeSyntaxError(code, text, at.offset)}`);
    },
  };
  while (next !== null) {
    base = next;
    next = null;
    visit(masked.slice(base.offset), callbacks, { disallowComments: true, allowEmptyContent: true });
  }
}

/** Returns the content of a string, or the source of any other value, so that numbers keep all their digits. */
export function textOf(text: string, { type, start, end }: JsonValue): string {
  return type === 'string' ? JSON.parse(text.slice(start, end)) : text.slice(start, end);
}

/** Returns true for a document that is not an array, and for an element of a document that is one. */
export function isEntry({ type, parent }: JsonValue): boolean {
  return parent === null ? type !== 'array' : parent.type === 'array' && parent.parent === null;
}

export interface EntryOptions {
  /** The member whose number or boolean is returned as text. */
  readonly textMember?: string;
  /** The member whose array holds further entries. They precede the entry that contains them, and the array is empty. */
  readonly listMember?: string;
  /** The error message for an entry that is a string. */
  readonly stringProblem?: string;
}

/**
 * Passes each entry to `onEntry`, with the line on which it starts.
 * @throws InputError if the text is not valid JSON, or if an entry is not an object or repeats a member.
 */
export function readEntries(
  text: string,
  { textMember, listMember, stringProblem }: EntryOptions,
  onEntry: (line: number, members: Members, isListed: boolean) => void,
): void {
  const open: { readonly value: JsonValue; readonly members: Map<string, unknown> }[] = [];
  let list: JsonValue | undefined;
  visitJson(text, {
    onStart(value) {
      if (isEntry(value) || value.parent === list) {
        const problem = (value.type === 'string' && stringProblem) || 'an entry must be an object in { }';
        if (value.type !== 'object') throw new InputError(value.line, problem);
        open.push({ value, members: new Map() });
      } else if (open.length === 1 && value.parent === open[0]?.value && normalizeName(value.name) === listMember) {
        if (value.type === 'array') list = value;
        else if (value.type !== 'null') throw new InputError(value.line, `'${listMember}' must be an array`);
      }
    },
    onEnd(value) {
      const entry = open.at(-1);
      if (value === entry?.value) {
        open.pop();
        onEntry(value.line, entry.members, open.length > 0);
      } else if (value.parent === entry?.value) {
        const name = normalizeName(value.name);
        if (entry.members.has(name))
          throw new InputError(value.line, `the member ${quoted(name)} appears twice in one object`);
        const source = value === list ? '[]' : text.slice(value.start, value.end);
        entry.members.set(name, name === textMember && value.type === 'scalar' ? source : JSON.parse(source));
      }
    },
  });
}
