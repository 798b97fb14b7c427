/**
 * Parses JSON files that people edit, and reports errors with their line and column.
 *
 * `JSON.parse` builds the value. jsonc-parser supplies what it lacks: the location of a syntax error or of a value, and
 * the detection of duplicate property names, which `JSON.parse` accepts silently.
 */
import { finish, StepCounter, type Steps } from '../base/steps.ts';
import { createScanner, printParseErrorCode, visit } from './jsonc.ts';

/** A position in a text. Lines and columns count from 1. */
export interface TextPosition {
  readonly line: number;
  readonly column: number;
}

/** The property names and array indexes that lead from the root to a value. */
export type JsonPath = readonly (string | number)[];

/** An error in a JSON text. Its message never quotes a value, because the text may contain a password. */
export class JsonSyntaxError extends Error {
  readonly position: TextPosition;

  constructor(message: string, text: string, offset: number) {
    super(message);
    this.position = positionAt(text, offset);
  }
}

/** Reports that a JSON text has more tokens than its reader accepts. */
export class JsonSizeError extends Error {}

export class JsonDocument {
  readonly value: unknown;
  readonly #text: string;

  /** @throws JsonSyntaxError if the text is not valid JSON. */
  constructor(text: string) {
    this.value = finish(readJson(text));
    this.#text = text;
  }

  /** Returns where the value at `path` starts. If there is no such value, returns where its nearest ancestor starts. */
  positionOf(path: JsonPath): TextPosition {
    return finish(locateInJson(this.#text, path));
  }
}

/** The maximum nesting depth of a JSON document. It protects the stack, because jsonc-parser recurses per level. */
const DEPTH_MAX = 64;

const MESSAGES: Readonly<Partial<Record<ReturnType<typeof printParseErrorCode>, string>>> = {
  InvalidSymbol: 'unexpected text; strings and property names need double quotes',
  PropertyNameExpected: 'expected a property name in double quotes',
  ValueExpected: 'expected a value',
  ColonExpected: 'expected a colon after the property name',
  CommaExpected: 'expected a comma',
  CloseBraceExpected: 'expected a closing }',
  CloseBracketExpected: 'expected a closing ]',
  EndOfFileExpected: 'unexpected text after the end of the document',
  InvalidCommentToken: 'JSON does not allow comments',
  UnexpectedEndOfComment: 'JSON does not allow comments',
  UnexpectedEndOfString: 'the string has no closing quote',
  UnexpectedEndOfNumber: 'the number is incomplete',
  InvalidUnicode: 'the string has an invalid \\u escape sequence',
  InvalidEscapeCharacter: 'the string has an invalid escape sequence',
  InvalidCharacter: 'the string contains a control character; write it as an escape sequence',
};

/**
 * Parses `text`, and yields regularly so that the caller can do other work.
 * @throws JsonSyntaxError if the text is not valid JSON, is nested too deeply or has a duplicate property name.
 */
export function* readJson(text: string): Steps<unknown> {
  yield* walk(text, []);
  yield;
  try {
    return JSON.parse(text);
  } catch {
    throw firstSyntaxError(text);
  }
}

/**
 * Parses a small document, and returns integers of up to 20 digits as bigints if a number would round them.
 * @throws JsonSyntaxError as `readJson` does, or JsonSizeError if the text has more than `tokensMax` tokens.
 */
export function parseExactJson(text: string, tokensMax: number): unknown {
  finish(walk(text, [], tokensMax));
  try {
    return JSON.parse(text, reviveInteger);
  } catch {
    throw firstSyntaxError(text);
  }
}

function reviveInteger(_name: string, value: unknown, { source = '' }: { readonly source?: string } = {}): unknown {
  const isRounded = typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d{1,20}$/.test(source);
  return isRounded ? BigInt(source) : value;
}

/** Returns the position of the value at `path`, or of its nearest ancestor. It yields regularly while searching. */
export function* locateInJson(text: string, path: JsonPath): Steps<TextPosition> {
  return positionAt(text, yield* walk(text, path));
}

/**
 * Checks the nesting depth and the property names, and returns the offset of the value at `sought` or of its nearest
 * ancestor. It does not check the grammar.
 */
function* walk(text: string, sought: JsonPath, tokensMax: number = Number.POSITIVE_INFINITY): Steps<number> {
  const scanner = createScanner(text, true);
  const counter = new StepCounter();
  const path: (string | number)[] = [];
  /** The property names of each open object, and null for each open array. */
  const open: (Set<string> | null)[] = [];
  let found = 0;
  let tokens = 0;
  let previous = { first: '', offset: 0, value: '' };
  for (scanner.scan(); scanner.getTokenOffset() < text.length; scanner.scan()) {
    if (counter.count()) yield;
    if (++tokens > tokensMax) throw new JsonSizeError(`the document has more than ${tokensMax} tokens`);
    const offset = scanner.getTokenOffset();
    const first = text[offset] as string;
    const names = open.at(-1) ?? null;
    const isValue = names === null ? !',]'.includes(first) : previous.first === ':';
    if (isValue && path.every((step, depth) => step === sought[depth])) found = offset;
    if (first === '{' || first === '[') {
      if (open.length > DEPTH_MAX) throw new JsonSyntaxError(`nested more than ${DEPTH_MAX} levels deep`, text, offset);
      open.push(first === '{' ? new Set() : null);
      path.push(0);
    } else if (first === '}' || first === ']') {
      open.pop();
      path.pop();
    } else if (first === ',' && names === null && path.length > 0) {
      path.push((path.pop() as number) + 1);
    } else if (first === ':' && names !== null && previous.first === '"') {
      const name = previous.value;
      if (names.has(name))
        throw new JsonSyntaxError(`duplicate property ${JSON.stringify(name)}`, text, previous.offset);
      names.add(name);
      path[path.length - 1] = name;
    }
    previous = { first, offset, value: scanner.getTokenValue() };
  }
  return found;
}

type ParseErrorCode = Parameters<typeof printParseErrorCode>[0];

/** Explains the error that jsonc-parser has reported at `offset`. */
export function describeSyntaxError(code: ParseErrorCode, text: string, offset: number): string {
  const isAfterComma = /[}\]]/.test(text[offset] ?? '') && text.slice(0, offset).trimEnd().endsWith(',');
  return isAfterComma
    ? 'JSON does not allow a trailing comma'
    : (MESSAGES[printParseErrorCode(code)] ?? 'invalid JSON');
}

function firstSyntaxError(text: string): JsonSyntaxError {
  const onError = (code: ParseErrorCode, offset: number): never => {
    throw new JsonSyntaxError(describeSyntaxError(code, text, offset), text, offset);
  };
  try {
    visit(text, { onError }, { disallowComments: true });
  } catch (error) {
    if (error instanceof JsonSyntaxError) return error;
    throw error;
  }
  return new JsonSyntaxError('invalid JSON', text, 0);
}

function positionAt(text: string, offset: number): TextPosition {
  const before = text.slice(0, offset);
  return { line: before.split('\n').length, column: offset - before.lastIndexOf('\n') };
}
