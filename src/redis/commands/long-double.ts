/**
 * Adds decimal numbers for INCRBYFLOAT. Redis uses the 80-bit floats of x86 and prints 17 decimals, so that 0.1 + 0.2 is
 * 0.3. JavaScript's doubles would store a visibly different value.
 */
import { ReplyError } from '../reply.ts';

/** The number `mantissa` × 2^`exponent`. */
interface Float {
  readonly mantissa: bigint;
  readonly exponent: number;
}

const DECIMAL = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i;
const INFINITY = /^[+-]?inf(?:inity)?$/i;
export const FLOAT_TEXT_BYTES_MAX: number = 5 * 1024;
const MANTISSA_BITS = 64;
/** Every finite number is below 2 to this power. */
const MAGNITUDE_BITS_MAX = 16_384;
const DECIMALS = 17;

export function notFloatError(): ReplyError {
  return new ReplyError('ERR value is not a valid float');
}

/** @throws ReplyError if an operand is not a number, or if the sum is not finite. */
export function addDecimals(left: string, right: string, errorOfLeft: () => ReplyError = notFloatError): string {
  const [one, other] = [parse(left, errorOfLeft), parse(right)];
  const sum = one === null || other === null ? null : add(one, other);
  if (sum === null || magnitudeOf(sum) > MAGNITUDE_BITS_MAX)
    throw new ReplyError('ERR increment would produce NaN or Infinity');
  return format(sum);
}

/**
 * Returns true if the text is a finite number.
 * @throws ReplyError if the text is not a number.
 */
export function isFiniteDecimal(text: string): boolean {
  return parse(text) !== null;
}

/** Returns null for infinity. */
function parse(text: string, errorOf: () => ReplyError = notFloatError): Float | null {
  if (text.length >= FLOAT_TEXT_BYTES_MAX) throw errorOf();
  if (INFINITY.test(text)) return null;
  const [match, sign, integer, fraction = '', exponent = '0'] = DECIMAL.exec(text) ?? [];
  if (match === undefined) throw errorOf();
  const digits = BigInt(`${sign}${integer}${fraction}`);
  const power = digits === 0n ? 0 : Number(exponent) - fraction.length;
  if (Math.abs(power) > 2 * FLOAT_TEXT_BYTES_MAX) throw errorOf();
  const scale = 10n ** BigInt(Math.abs(power));
  const float = power < 0 ? nearest(digits, scale) : nearest(digits * scale, 1n);
  if (digits !== 0n && Math.abs(magnitudeOf(float)) > MAGNITUDE_BITS_MAX) throw errorOf();
  return float;
}

function add(one: Float, other: Float): Float {
  const low = Math.min(one.exponent, other.exponent);
  const exact = (one.mantissa << BigInt(one.exponent - low)) + (other.mantissa << BigInt(other.exponent - low));
  const { mantissa, exponent } = nearest(exact, 1n);
  return { mantissa, exponent: mantissa === 0n ? 0 : exponent + low };
}

function format({ mantissa, exponent }: Float): string {
  const scaled = divide(mantissa * 10n ** BigInt(DECIMALS), 1n, -exponent);
  const digits = `${abs(scaled)}`.padStart(DECIMALS + 1, '0');
  const fraction = `.${digits.slice(-DECIMALS)}`.replace(/\.?0*$/, '');
  return `${scaled < 0n ? '-' : ''}${digits.slice(0, -DECIMALS)}${fraction}`;
}

/** Returns the float that is nearest to a fraction. */
function nearest(numerator: bigint, denominator: bigint): Float {
  const estimate = bitsOf(numerator) - bitsOf(denominator);
  const reachesEstimate =
    abs(numerator) << BigInt(Math.max(0, -estimate)) >= denominator << BigInt(Math.max(0, estimate));
  const exponent = estimate - MANTISSA_BITS + (reachesEstimate ? 1 : 0);
  return { mantissa: divide(numerator, denominator, exponent), exponent };
}

/** Divides by `denominator` × 2^`exponent`, and rounds to the nearest integer, or to the even one in a tie. */
function divide(numerator: bigint, denominator: bigint, exponent: number): bigint {
  const dividend = abs(numerator) << BigInt(Math.max(0, -exponent));
  const divisor = denominator << BigInt(Math.max(0, exponent));
  const quotient = dividend / divisor;
  const rounded = 2n * (dividend % divisor) + (quotient & 1n) > divisor ? quotient + 1n : quotient;
  return numerator < 0n ? -rounded : rounded;
}

function magnitudeOf({ mantissa, exponent }: Float): number {
  return bitsOf(mantissa) + exponent;
}

function bitsOf(value: bigint): number {
  const hex = abs(value).toString(16);
  return 4 * (hex.length - 1) + Number.parseInt(hex[0] as string, 16).toString(2).length;
}

function abs(value: bigint): bigint {
  return value < 0n ? -value : value;
}
