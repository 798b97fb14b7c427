/** Translates file system error codes into readable explanations for error messages. */
import { constants } from 'node:os';
import { EncodingError } from '../../base/text-decoding.ts';
import { KeyvalError } from '../../errors.ts';

const errorTexts: Readonly<Record<string, string>> = {
  ENOENT: 'does not exist',
  EISDIR: 'is a folder, not a file',
  ENOTDIR: 'has a parent that is not a folder',
  EACCES: 'cannot be opened by this user; check its permissions and those of its parent folders',
  EPERM: 'cannot be opened by this user; check its permissions and those of its parent folders',
  EROFS: 'is on a read-only file system',
  ENOSPC: 'is on a device that is full',
  EDQUOT: "exceeds this user's disk quota",
  EMFILE: 'cannot be opened: this process has too many files open (ulimit -n)',
  ELOOP: 'is part of a symbolic link loop',
  ENAMETOOLONG: 'has a name that is too long',
};

/** Describes a file system error as a clause that starts with `path`, such as "PATH does not exist". */
export function describeFileError(path: string, cause: unknown): string {
  if (cause instanceof EncodingError) return `${path} ${cause.message}`;
  const code = errorCodeOf(cause);
  const known = code === undefined ? undefined : errorTexts[code];
  if (known !== undefined) return `${path} ${known}`;
  return `${path}: ${cause instanceof Error ? cause.message : String(cause)}`;
}

/** Creates the KV_USAGE error for a file that cannot be used. `what` names the option or the failed action. */
export function unusableFile(what: string, why: string, cause?: unknown): KeyvalError {
  return new KeyvalError('KV_USAGE', `${what}: ${why}`, { cause });
}

/** Returns true if an operation failed because the disk or the user's quota has no free blocks or inodes. */
export function isOutOfSpace(cause: unknown): boolean {
  const code = errorCodeOf(cause);
  return code === 'ENOSPC' || code === 'EDQUOT';
}

/** Returns the code of a system error. Node.js reports EDQUOT as an unknown error, with only its number. */
export function errorCodeOf(cause: unknown): string | undefined {
  const { code, errno } = (cause ?? {}) as NodeJS.ErrnoException;
  return errno === -constants.errno.EDQUOT ? 'EDQUOT' : code;
}
