/** The URL and the options of an import from a Redis server. No error quotes the URL, which may contain a password. */
import { COLLECTION_BYTES_MAX } from '../../../base/packed.ts';
import { DATABASE_PREFIXES } from '../../../base/redis-databases.ts';
import { usage } from '../../../errors.ts';
import { readConfigText, readSecretFile } from '../../../io/fs/files.ts';
import type { RedisClientOptions } from '../../../io/net/redis-client.ts';
import { checkedContext } from '../../../io/tls/tls-context.ts';
import { retryLimitsOf } from '../../bulk/attempts.ts';
import { flag, type OptionTable, valueOption } from '../../shared/command-line.ts';
import { decodePassword } from '../../shared/user-options.ts';
import type { Values } from '../../shared/values.ts';
import { readInputOptions } from '../options.ts';

export const redisOptionTable: OptionTable = {
  'redis-database': valueOption("Redis: keyval's database, from 0 to 15, that receives the keys", 'DB in the URL'),
  'redis-flush': flag('Redis: with --dry-run, assume that the nodes have this option'),
  'redis-cross-slot': valueOption("Redis: with --dry-run, the nodes' value of this option, reject or split", 'reject'),
  'redis-password-file': valueOption("Redis: file that contains the server's password", undefined, 'files'),
  'redis-ca': valueOption("Redis: PEM file with the CA of the server's certificate", 'the public CAs', 'files'),
  'redis-cert': valueOption('Redis: PEM file with a client certificate', undefined, 'files'),
  'redis-key': valueOption('Redis: PEM file with the key of --redis-cert', undefined, 'files'),
};

export interface RedisOptions extends RedisClientOptions {
  /** The arguments of AUTH, or none. */
  readonly credentials: readonly string[];
  readonly database: number;
  readonly targetDatabase: number;
  /** The options of the target's nodes, for which a dry run judges the commands. */
  readonly allowsFlush: boolean;
  readonly splitsSlots: boolean;
  readonly force: boolean;
}

/**
 * Returns true if `path` looks like a Redis URL. That includes the unsupported schemes of other tools, so that they are
 * not reported as missing files.
 */
export function isRedisUrl(path: string): boolean {
  return /^(redis|valkey)[\w+-]*:\//i.test(path);
}

/**
 * Parses the Redis URL `text` and the import's options, and reads the files that they name.
 * @throws KeyvalError KV_USAGE if the URL, an option or a file is invalid.
 */
export async function readRedisOptions(text: string, values: Values): Promise<RedisOptions> {
  const url = URL.parse(text);
  if (!url?.hostname || !/^rediss?:(\/\d{0,9})?$/.test(url.protocol + url.pathname + url.search + url.hash))
    throw usage('the URL must be redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]; percent-encode the password');
  const port = Number(url.port || 6379);
  const database = Number(url.pathname.slice(1));
  const targetDatabase = readInputOptions(values).redisDatabase ?? database;
  if (targetDatabase >= DATABASE_PREFIXES.length)
    throw usage(`keyval has no database ${database}; choose one from 0 to 15 with --redis-database`);
  const file = values.text('redis-password-file');
  const password =
    file === undefined
      ? percentDecode(url.password)
      : Buffer.from(decodePassword(await readSecretFile(file, '--redis-password-file'))).toString('latin1');
  return {
    name: `${url.protocol}//${url.hostname}:${port}/${database}`,
    host: url.hostname.replace(/^\[|\]$/g, ''),
    port,
    tls: await readTls(url.protocol === 'rediss:', values),
    timeoutMs: retryLimitsOf(values).timeoutMs,
    // The reply for every collection that keyval can store fits, although it is up to four times as large.
    replyBytesMax: 8 * COLLECTION_BYTES_MAX,
    // As in redis-cli, a single word before the @ is the password.
    credentials: [percentDecode(url.username), password].filter((word) => word !== ''),
    database,
    targetDatabase,
    allowsFlush: values.flag('redis-flush'),
    splitsSlots: values.oneOf('redis-cross-slot', ['reject', 'split']) === 'split',
    force: values.flag('force'),
  };
}

function percentDecode(text: string): string {
  return text.replace(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}

async function readTls(isSecure: boolean, values: Values): Promise<RedisOptions['tls']> {
  const names = { ca: '--redis-ca', cert: '--redis-cert', key: '--redis-key' };
  const texts: Record<string, string> = {};
  for (const [part, name] of Object.entries(names)) {
    const path = values.text(`redis-${part}`);
    if (path !== undefined && !isSecure) throw usage(`${name} needs a URL that starts with rediss://`);
    if (path !== undefined) texts[part] = await readConfigText(path, name);
  }
  if ('cert' in texts !== 'key' in texts) throw usage('pass both --redis-cert and --redis-key, or neither');
  return isSecure ? checkedContext(texts, names) : null;
}
