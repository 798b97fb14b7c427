/** Runs validators that implement Standard Schema (standardschema.dev), such as those of zod and valibot. */

import type { Kind } from '../../base/option-table.ts';
import { printable } from '../../base/printable.ts';
import { KeyvalError, withKey } from '../../errors.ts';
import { runOutsideCall } from '../connection/async-context.ts';
import type { Key } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';

/**
 * A validator that implements version 1 of Standard Schema, such as a schema of zod, valibot or ArkType.
 * @typeParam Input - The type of the values that the validator accepts.
 * @typeParam Output - The type of the values that it returns, after any defaults and transformations.
 */
export interface Schema<Input = unknown, Output = Input> {
  /** The properties that the standard defines. */
  readonly '~standard': {
    /** The version of the standard. */
    readonly version: 1;
    /** The name of the validator's library. */
    readonly vendor?: string;
    /** Returns the output for a valid value, or the issues of an invalid one. */
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    /** The types of the schema, which exist only at compile time. */
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type SchemaResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** @internal */
export const schemaKind: Kind = {
  words: 'a Standard Schema validator, such as a schema of zod 3.24 or valibot 1.0 or newer',
  accepts: (value) => typeof (value as Partial<Schema> | null)?.['~standard']?.validate === 'function',
};

const ISSUES_SHOWN_MAX = 3;
/** A validator may quote the value or its field names, which can have any length. */
const ISSUE_LENGTH_MAX = 300;

/**
 * @internal Returns the schema's output for `value`, as a promise only if the schema is asynchronous.
 * @param subject Names a value that is about to be written. It is null for a stored value, which no error may quote.
 * @throws KeyvalError KV_USAGE if the value is invalid or the validator throws. Its message ends with `advice()`.
 */
export function validate<V>(
  schema: Schema<unknown, V>,
  key: Key,
  value: unknown,
  subject: (() => string) | null,
  advice?: () => string,
): V | Promise<V> {
  const fail = (reason: string, cause?: unknown): never => {
    const name = subject?.() ?? `the stored value of ${formatKey(key)}`;
    const text = `${name} does not match the schema: ${reason}${advice?.() ?? ''}`;
    throw withKey(new KeyvalError('KV_USAGE', text, { cause }), key);
  };
  const onThrown = (cause: unknown): never => {
    if (subject === null) return fail(`the validator threw ${cause instanceof Error ? cause.name : 'an exception'}`);
    return fail(`the validator threw ${shorten(cause instanceof Error ? String(cause) : 'an exception')}`, cause);
  };
  const outputOf = (result: SchemaResult<V>): V => {
    if (!result.issues) return result.value;
    const issues = subject === null ? Array.from(result.issues, withoutInput) : result.issues;
    return fail(describeIssues(issues), { issues });
  };
  let result: SchemaResult<V> | Promise<SchemaResult<V>>;
  try {
    result = runOutsideCall(() => schema['~standard'].validate(value));
  } catch (error) {
    return onThrown(error);
  }
  return 'then' in result ? Promise.resolve(result).then(outputOf, onThrown) : outputOf(result);
}

/**
 * Returns the path of an issue, with a message from the fields in which zod, valibot and ArkType describe the failed
 * rule. The validator's own message, its other fields and the segments of its path may all contain the value.
 */
function withoutInput(issue: SchemaIssue): SchemaIssue {
  const { expected, code, type } = issue as { expected?: unknown; code?: unknown; type?: unknown };
  const rule = code ?? type;
  const invalid = typeof rule === 'string' ? `invalid (${rule})` : 'invalid';
  // For other codes than those of a wrong type, ArkType quotes the value in `expected` too.
  const isTypeName = typeof expected === 'string' && [undefined, 'invalid_type', 'domain'].includes(code as string);
  const message = isTypeName ? `expected ${expected}` : invalid;
  return { message, path: keysOf(issue) };
}

function keysOf({ path = [] }: SchemaIssue): PropertyKey[] {
  return Array.from(path, (segment) => (typeof segment === 'object' ? segment.key : segment));
}

function describeIssues(issues: readonly SchemaIssue[]): string {
  const shown = issues.slice(0, ISSUES_SHOWN_MAX).map((issue) => {
    const field = keysOf(issue).map(String).join('.');
    return shorten(field === '' ? issue.message : `${field}: ${issue.message}`);
  });
  if (issues.length > shown.length) shown.push(`and ${issues.length - shown.length} more`);
  return shown.join('; ');
}

function shorten(text: string): string {
  return printable(text.length > ISSUE_LENGTH_MAX ? `${text.slice(0, ISSUE_LENGTH_MAX)}…` : text);
}
