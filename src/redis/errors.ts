/** Converts keyval's errors to Redis error replies, and has the errors that several commands share. */

import { isUnavailable } from '../client/requests/error-classification.ts';
import { type Code, KeyvalError } from '../errors.ts';
import { isQuotaText } from '../protocol/error-texts.ts';
import { bytesOfText, type Reply, ReplyError, RestrictionError, TooLargeError } from './reply.ts';

export { RestrictionError, TooLargeError };

/** An error that Redis finds before it runs or queues a command: a wrong name or arity, or a missing permission. */
export class AdmissionError extends ReplyError {}

/** Reports that the cluster did not serve a unit in time. The units that wait for it then fail too (X9). */
export class OutageError extends ReplyError {
  /** True if the unit may have taken effect. */
  readonly isAmbiguous: boolean;

  constructor(isAmbiguous: boolean, problem: string) {
    super(`${isAmbiguous ? 'AMBIGUOUS' : 'CLUSTERDOWN'} ${problem}`);
    this.isAmbiguous = isAmbiguous;
  }
}

/** A KV_TOO_LARGE error that names its limit for the log, which omits the message because keys can be secret. */
export class LimitError extends KeyvalError {
  readonly logReason: string;

  constructor(subject: 'value' | 'message' | 'collection' | 'reply' | 'duration', message: string) {
    super('KV_TOO_LARGE', message);
    this.logReason = `its ${subject} exceeds a limit`;
  }
}

/** Returns the reply of a script's command, but throws a restriction, which the script must not catch. */
export function unlessRestricted(reply: Reply): Reply {
  if (reply instanceof RestrictionError) throw reply;
  return reply;
}

/** The maximum length of EXEC's error. In a pipeline, phpredis 5 would take any further bytes for the next reply. */
const EXEC_ERROR_BYTES_MAX = 250;

/** Omits the middle of an error that is too long for a reply to EXEC. */
export function fitForExec(error: ReplyError): ReplyError {
  const { message } = error;
  if (message.length <= EXEC_ERROR_BYTES_MAX) return error;
  const half = EXEC_ERROR_BYTES_MAX / 2 - 2;
  // Cutting at spaces leaves UTF-8 characters intact.
  return new ReplyError(
    `${message.slice(0, half).replace(/[^ ]*$/, '')}...${message.slice(-half).replace(/^[^ ]*/, '')}`,
  );
}

export class WrongTypeError extends ReplyError {
  constructor() {
    super('WRONGTYPE Operation against a key holding the wrong kind of value');
  }
}

const PREFIXES: Partial<Record<Code, string>> = {
  KV_OUT_OF_MEMORY: "OOM command not allowed when used memory > 'maxmemory';",
  KV_FENCED: 'FENCED',
};

/** Returns the reply for an error, or null if the error is a bug. */
export function replyOfError(error: unknown): ReplyError | null {
  if (error instanceof ReplyError) return error;
  if (!(error instanceof KeyvalError)) return null;
  const { code, outcome, cause } = error;
  const problem = bytesOfText(error.message);
  if (outcome === 'unknown') return new OutageError(true, problem);
  if (error instanceof LimitError) return new TooLargeError(problem, error.logReason);
  if (code === 'KV_TOO_LARGE') return new TooLargeError(problem);
  if (code === 'KV_FORBIDDEN') return new AdmissionError(`NOPERM ${problem}`);
  if (code === 'KV_OUT_OF_MEMORY' && isQuotaText(problem)) return new ReplyError(`OOM command not allowed; ${problem}`);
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
  return new AdmissionError(`ERR wrong number of arguments for '${command}' command`);
}

export function notInBlockError(command: string): ReplyError {
  return new ReplyError(`ERR Command not allowed inside a transaction; send ${command.toUpperCase()} outside MULTI`);
}

export function unknownSubcommandError(command: string, subcommand: string): ReplyError {
  return new AdmissionError(`ERR unknown subcommand '${shortened(subcommand)}'. Try ${command.toUpperCase()} HELP.`);
}

/** Returns the start of an argument, for an error message. As in Redis, it ends before a NUL byte. */
export function shortened(argument: string): string {
  return argument.slice(0, 128).replace(/\0.*/s, '');
}
