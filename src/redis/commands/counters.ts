/** The commands that add to a value. */
import { INT64_MIN, isInt64 } from '../../base/int64.ts';
import type { KeyvalError } from '../../errors.ts';
import { notIntegerError } from '../errors.ts';
import { KEEP_TTL } from '../execution/overlay.ts';
import { ReplyError } from '../reply.ts';
import { integerOf, tryInteger } from './arguments.ts';
import { type Args, type Command, type DataCommand, READ_WRITE } from './command.ts';
import { addDecimals, FLOAT_TEXT_BYTES_MAX, notFloatError } from './long-double.ts';

/** The length of the longest 64-bit integer. */
const INTEGER_BYTES_MAX = 20;

function overflowError(): ReplyError {
  return new ReplyError('ERR increment or decrement would overflow');
}

/**
 * Returns the sum of two integers.
 * @throws ReplyError if the sum is not a 64-bit integer.
 */
export function addIntegers(one: bigint, other: bigint): bigint {
  if (!isInt64(one + other)) throw overflowError();
  return one + other;
}

function counter(name: string, arity: number, amountOf: (args: Args) => bigint): DataCommand {
  return {
    form: 'data',
    name,
    arity,
    rights: READ_WRITE,
    effect: 'write',
    waveRole: 'increment',
    run(overlay, args) {
      const [key, amount] = [args[1] as string, amountOf(args)];
      if ((overlay.sizeOf(key) ?? 0) > INTEGER_BYTES_MAX) throw notIntegerError();
      const sum = addIntegers(integerOf(overlay.get(key) ?? '0'), amount);
      overlay.set(key, `${sum}`, KEEP_TTL);
      return sum;
    },
    send: (keys, args) =>
      keys.increment(args[1] as string, amountOf(args)).catch(async (error: KeyvalError) => {
        if (error.code !== 'KV_NOT_INTEGER') throw error;
        // keyval has one error for the three that Redis has.
        const key = args[1] as string;
        if (((await keys.readHeader(key)).sizeOf(key) ?? 0) > INTEGER_BYTES_MAX) throw notIntegerError();
        throw tryInteger((await keys.read(key))?.value ?? '') === null ? notIntegerError() : overflowError();
      }),
  };
}

function negated(amount: bigint): bigint {
  if (amount === INT64_MIN) throw new ReplyError('ERR decrement would overflow');
  return -amount;
}

export const counterCommands: readonly Command[] = [
  counter('incr', 2, () => 1n),
  counter('decr', 2, () => -1n),
  counter('incrby', 3, (args) => integerOf(args[2] as string)),
  counter('decrby', 3, (args) => negated(integerOf(args[2] as string))),
  {
    form: 'data',
    name: 'incrbyfloat',
    isSlow: true,
    arity: 3,
    rights: READ_WRITE,
    effect: 'write',
    run(overlay, [, key = '', amount = '']) {
      if ((overlay.sizeOf(key) ?? 0) > FLOAT_TEXT_BYTES_MAX) throw notFloatError();
      const sum = addDecimals(overlay.get(key) ?? '0', amount);
      overlay.set(key, sum, KEEP_TTL);
      return sum;
    },
  },
];
