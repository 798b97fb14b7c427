/**
 * The types in the signatures of reads such as `get<T>()`, which return the value type `V` or a stated subtype `T`.
 *
 * Each read has one signature, because TypeScript does not infer the parameters of a stub or wrapper from overloads. Its
 * type parameters are the same in every class and have no constraint, because TypeScript cannot otherwise call it on a
 * union, such as `Namespace<User> | Namespace<number>`.
 *
 * Both types select from a tuple. While the index depends on a type parameter, `Unchecked` in the tuple turns the check
 * off, so generic code compiles. test/client/support/released-types.ts has the programs that need each part.
 */

// biome-ignore lint/suspicious/noExplicitAny: no other type is assignable both to and from every type
type Unchecked = any;

/**
 * The values that a read returns: `T` if the caller states it, and otherwise `V`. Nothing checks `T` at run time, so the
 * compiler never infers it.
 * @typeParam R - Inferred only so that a read can implement `get<R>(key): Promise<R | null>`. Do not pass it.
 */
export type Read<V, T, R> = [T, Unchecked][T extends unknown ? 0 : 1] &
  [V, unknown][unknown extends T ? 0 : 1] &
  [unknown, Unchecked][[R] extends [unknown] ? 0 : 1] &
  ([R] extends [unknown] ? unknown : R);

/**
 * The `this` of a read, which takes the place of the constraint `T extends V`. It accepts everything unless `T` is wrong.
 * The second element names `V` so that the compiler can infer it from a `Pick<Namespace<V>, 'get'>`.
 */
export type Reader<V, T> = [
  TypeArgumentMustExtend<V>,
  // biome-ignore lint/suspicious/noConfusingVoidType: `this` is void in a call without a receiver
  TypeArgumentMustExtend<V> | NonNullable<unknown> | null | undefined | void,
  Unchecked,
][unknown extends T ? 1 : [T] extends [V] ? 2 : 0];

/** No client or namespace has this type. Its name appears in the compiler's error. */
interface TypeArgumentMustExtend<V> {
  readonly valueType: V;
}

/**
 * The `this` of `namespace<T>(prefix)`. It rejects a `T` that the codec 'string' or 'buffer' cannot return. Any other
 * `V` comes from a codec that can store other types too.
 */
export type Decoder<V, T> = [AddTheOptionCodecJson, Unchecked][unknown extends T
  ? 1
  : [T] extends [[V] extends [string] ? string | V : [V] extends [Uint8Array] ? Uint8Array | V : unknown]
    ? 1
    : 0];

/** No client or namespace has this type. Its name appears in the compiler's error. */
interface AddTheOptionCodecJson {
  readonly codec: 'json';
}
