/** Converts keyval's errors to Redis error replies, and has the errors that several commands share. */
import { isUnavailable } from '../client/requests/error-classification.ts';
import { type Code, KeyvalError } from '../errors.ts';
import { bytesOfText, ReplyError } from './reply.ts';

/** Reports that the cluster did not serve a unit in time. The units that wait for it then fail too (X9). */
export class OutageError extends ReplyError {
  /** True if the unit may have taken effect. */
  readonly isAmbiguous: boolean;

  constructor(isAmbiguous: boolean, problem: string) {
    super(`${isAmbiguous ? 'AMBIGUOUS' : 'CLUSTERDOWN'} ${problem}`);
    this.isAmbiguous = isAmbiguous;
  }
}

/** Rejects a command that a standalone Redis would run: its keys span hash tags, or it exceeds a limit. */
export class RestrictionError extends ReplyError {
  /** The cause for the log. It names no key, because keys such as session IDs are secret. */
  readonly reason: string;

  constructor(message: string, reason: string) {
    super(message);
    this.reason = reason;
  }
}

export class WrongTypeError extends ReplyError {
  constructor() {
    super('WRONGTYPE Operation against a key holding the wrong kind of value');
  }
}

const PREFIXES: Partial<Record<Code, string>> = {
  KV_OUT_OF_MEMORY: "OOM command not allowed when used memory > 'maxmemory';",
  KV_FENCED: 'FENCED',
  KV_FORBIDDEN: 'NOPERM',
};

/** Returns the reply for an error, or null if the error is a bug. */
export function replyOfError(error: unknown): ReplyError | null {
  if (error instanceof ReplyError) return error;
  if (!(error instanceof KeyvalError)) return null;
  const { code, outcome, cause } = error;
  const problem = bytesOfText(error.message);
  if (outcome === 'unknown') return new OutageError(true, problem);
  if (code === 'KV_TOO_LARGE') return new RestrictionError(`ERR ${problem}`, 'it exceeds a size limit');
  // The gateway closes its clients only when the node stops.
  // A conflict with a cause is a transaction that other writers have defeated until its timeout.
  const isOutage = isUnavailable(error) || code === 'KV_CLOSED' || (code === 'KV_CONFLICT' && cause !== undefined);
  return isOutage ? new OutageError(false, problem) : new ReplyError(`${PREFIXES[code] ?? 'ERR'} ${problem}`);
}

export function syntaxError(): ReplyError {
  return new ReplyError('ERR syntax error');
}

export function notIntegerError(): ReplyError {
  return new ReplyError('ERR value is not an integer or out of range');
}

export function arityError(command: string): ReplyError {
  return new ReplyError(`ERR wrong number of arguments for '${command}' command`);
}

export function unknownSubcommandError(command: string, subcommand: string): ReplyError {
  return new ReplyError(`ERR unknown subcommand '${shortened(subcommand)}'. Try ${command.toUpperCase()} HELP.`);
}

/** Returns the start of an argument, for an error message. As in Redis, it ends before a NUL byte. */
export function shortened(argument: string): string {
  return argument.slice(0, 128).replace(/\0.*/s, '');
}
