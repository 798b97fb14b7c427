/** The native names of the keys, locks and messages of the numbered Redis databases (X18). */

const BEFORE_NUMBER = 'redis/{db';

/** The key prefix of each database, by its number. The hash tag puts a database into one partition. */
export const DATABASE_PREFIXES: readonly string[] = Array.from({ length: 16 }, (_, database) =>
  database === 0 ? '' : `${BEFORE_NUMBER}${database}}/`,
);

/** The prefix of the native channels that carry the messages from all numbered databases. */
export const RELAY_PREFIX = 'redis/{channels}/';

/** Returns the prefix of the database that contains a key, which is empty for database 0. */
export function databasePrefixOf(key: string): string {
  if (!key.startsWith(BEFORE_NUMBER)) return '';
  const prefix = DATABASE_PREFIXES[Number.parseInt(key.slice(BEFORE_NUMBER.length, BEFORE_NUMBER.length + 2), 10)];
  return prefix !== undefined && key.startsWith(prefix) ? prefix : '';
}

/** Returns the native channel for a message. A name that looks relayed is relayed too, so that it arrives unchanged. */
export function nativeChannelOf(databasePrefix: string, channel: string): string {
  return databasePrefix !== '' || channel.startsWith(RELAY_PREFIX) ? RELAY_PREFIX + channel : channel;
}

/** The value of `notify-keyspace-events`. */
export const EVENT_CLASSES = 'gxeKE';
