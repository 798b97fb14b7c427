/** Parses the scores of sorted sets. Redis accepts what C's `strtod` does, including hexadecimal numbers. */
import { ReplyError } from '../reply.ts';
import { FLOAT_TEXT_BYTES_MAX } from './long-double.ts';

const DECIMAL = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const HEXADECIMAL = /^[+-]?0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const INFINITY = /^[+-]?inf(?:inity)?$/i;
const ZERO = /^[+-]?(?:[0.]+(?:e|$)|0x[0.]+(?:p|$))/i;
/** The number of hexadecimal digits that are converted. Later digits only decide how a tie is rounded. */
const HEX_DIGITS_MAX = 16;

/** Returns NaN unless the entire text is a number. */
function parseDouble(text: string): number {
  if (text.length > FLOAT_TEXT_BYTES_MAX) return Number.NaN;
  if (DECIMAL.test(text)) return Number(text);
  const magnitude = INFINITY.test(text) ? Number.POSITIVE_INFINITY : parseHexadecimal(text);
  return text.startsWith('-') ? -magnitude : magnitude;
}

function parseHexadecimal(text: string): number {
  const [, integer, fraction = '', exponent = '0'] = HEXADECIMAL.exec(text) ?? [];
  if (integer === undefined) return Number.NaN;
  const digits = (integer + fraction).replace(/^0+/, '');
  if (digits === '') return 0;
  const leading = digits.slice(0, HEX_DIGITS_MAX) + (/[^0]/.test(digits.slice(HEX_DIGITS_MAX)) ? '1' : '');
  const power = Number(exponent) + 4 * (digits.length - leading.length - fraction.length);
  // A single factor could underflow although the product does not.
  return Number(`0x${leading}`) * 2 ** Math.floor(power / 2) * 2 ** Math.ceil(power / 2);
}

/**
 * Parses a score.
 * @throws ReplyError with `problem` if the text is not a number, or if it overflows or underflows a double.
 */
export function scoreOf(text: string, problem: string = 'value is not a valid float'): number {
  const score = parseDouble(text);
  if (score === 0 ? ZERO.test(text) : Number.isFinite(score) || INFINITY.test(text)) return score;
  throw new ReplyError(`ERR ${problem}`);
}

/** Parses the end of a range. Unlike a score, it may be empty, overflow, start with spaces or end at a NUL byte. */
export function scoreLimitOf(text: string): number {
  const [number = ''] = text.split('\0', 1);
  const score = number === '' ? 0 : parseDouble(number.replace(/^[\t-\r ]+/, ''));
  if (Number.isNaN(score)) throw new ReplyError('ERR min or max is not a float');
  return score;
}
