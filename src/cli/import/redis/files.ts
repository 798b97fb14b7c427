/** Recognizes the files in which Redis persists its keys. Only Redis can read them, so the error explains the steps. */
import { KeyvalError } from '../../../errors.ts';

const RDB = /^(REDIS\d{4}|VALKEY\d{3})[\xf0-\xff]/;
/** Matches commands, a manifest, and an RDB file that is only the first part of an AOF. */
const AOF = /^(#TS:\d+\r\n)?\*\d+\r\n\$\d+\r\n|^file .+ seq \d+ type [bhi]\s|\xfa[\s\S]aof-(base|preamble)\xc0[^\0]/;
const AOF_NAME = /\.aof(\.manifest)?$|^appendonlydir$/;
const SERVER = 'redis-server --bind 127.0.0.1 --port 6390';

/**
 * Checks the first bytes of an input or, if it has none, its name and those of the files in it.
 * @throws KeyvalError KV_BAD_REQUEST if it is an RDB file, a part of an AOF or their directory.
 */
export function rejectRedisFiles(bytes: Buffer, targetDatabase: number | undefined, names: string[] = []): void {
  const head = bytes.toString('latin1', 0, 512);
  const isAof = AOF.test(head) || names.some((name) => AOF_NAME.test(name));
  if (!isAof && !RDB.test(head) && !names.some((name) => name.endsWith('.rdb'))) return;
  const steps = isAof
    ? `the entire appendonlydir (before Redis 7, appendonly.aof) into an empty directory, run \`${SERVER} --appendonly yes\` there with your --appenddirname and --appendfilename if you changed them`
    : `the file into an empty directory as dump.rdb, run \`${SERVER}\` there`;
  const option = targetDatabase === undefined ? '' : ` --redis-database ${targetDatabase}`;
  throw new KeyvalError(
    'KV_BAD_REQUEST',
    `nothing was stored: the input is Redis data in the ${isAof ? 'AOF' : 'RDB'} format, which keyval imports through a running server; copy ${steps}, and then run \`keyval import redis://127.0.0.1:6390/0${option}\`, and likewise for any other database; --redis-database N chooses the database in keyval`,
  );
}
