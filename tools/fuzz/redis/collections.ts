/** The patterns of the commands for hashes, lists, sets and sorted sets. commands.ts explains their syntax. */
import type { CollectionType } from '../../../src/base/packed.ts';

interface Patterns {
  /** The commands that create a collection. They are drawn more often, so that most keys exist. */
  readonly adds: string;
  /** The other commands whose replies must be identical. */
  readonly exact: string;
  /** The commands whose replies have no defined order. */
  readonly unordered: string;
  /** A command whose reply is random. */
  readonly random: string;
}

// Redis defines ranges by member only for equal scores, so those commands use the key `lex`, whose scores are all 0.
// COUNT 1000 makes both servers finish a scan in one page.
export const COLLECTION_PATTERNS: Readonly<Record<CollectionType, Patterns>> = {
  hash: {
    adds: 'hset own field+, hmset own field+',
    exact: `hsetnx own field, hdel own member+, hincrby own member integer, hincrbyfloat own member float,
      hget own member, hmget own member+, hexists own member, hlen own, hstrlen own member`,
    unordered: 'hgetall own, hkeys own, hvals own, hscan own cursor MATCH:glob? COUNT 1000',
    random: 'hrandfield own, hrandfield own sample WITHVALUES?',
  },
  list: {
    adds: 'lpush own member+, rpush own member+ member+',
    exact: `lpushx own member+, rpushx own member+, lpop own count?, rpop own count?, llen own, lindex own index,
      lset own shortIndex member, linsert own BEFORE|AFTER member member, lrem own index member, ltrim own range,
      lrange own range, lpos own member RANK:index|COUNT:count|MAXLEN:count*, rpoplpush own own,
      lmove own own LEFT|RIGHT LEFT|RIGHT, lmpop counted LEFT|RIGHT COUNT:count?, blpop own+ timeout`,
    unordered: '',
    random: '',
  },
  set: {
    adds: 'sadd own member+ member+',
    exact: `srem own member+, scard own, sismember own member, smismember own member+, smove own own member,
      sinterstore own own+, sunionstore own own+, sdiffstore own own+, sintercard counted LIMIT:count?`,
    unordered: `smembers own, sinter own+, sunion own+, sdiff own+, sscan own cursor MATCH:glob? COUNT 1000`,
    random: 'srandmember own sample?, spop own count?',
  },
  zset: {
    adds: 'zadd own scored+ scored+',
    exact: `zadd own NX|XX|GT|LT|CH|INCR+ scored, zadd own NX|XX|GT|LT|CH* scored+, zincrby own scored, zrem own member+,
      zcard own, zscore own member, zmscore own member+, zcount own scores, zrank own member WITHSCORE?,
      zrevrank own member WITHSCORE?, zrange own range REV? WITHSCORES?, zrevrange own range WITHSCORES?,
      zrange own scores BYSCORE limit? WITHSCORES?, zrange own scoresDown REV BYSCORE limit? WITHSCORES?,
      zrange lex range|scores|members BYSCORE|BYLEX|REV|WITHSCORES|limit+,
      zrangebyscore own scores WITHSCORES? limit?, zrevrangebyscore own scoresDown limit? WITHSCORES?,
      zrangestore own own range REV?, zrangestore own own scores BYSCORE REV|WITHSCORES|limit*,
      zremrangebyrank own range, zremrangebyscore own scores, zpopmin own count?, zpopmax own count?,
      zmpop counted MIN|MAX COUNT:count?, zunion weighted aggregate? WITHSCORES?, zinter weighted aggregate? WITHSCORES?,
      zdiff counted WITHSCORES?, zunionstore own weighted aggregate?, zinterstore own weighted aggregate?,
      zdiffstore own counted, zintercard counted LIMIT:count?,
      zadd lex 0:member+ 0:member+, zadd lex 0:member+ 0:member+, zlexcount lex members, zrangebylex lex members limit?,
      zrevrangebylex lex membersDown limit?, zrange lex members BYLEX limit?, zrange lex membersDown BYLEX REV limit?,
      zrangestore own lex members BYLEX limit?, zremrangebylex lex members`,
    unordered: 'zscan own cursor MATCH:glob? COUNT 1000',
    random: 'zrandmember own, zrandmember own sample WITHSCORES?',
  },
};

export const TYPES: readonly CollectionType[] = ['hash', 'list', 'set', 'zset'];

/** Returns the command that reads an entire collection. */
export function readAll(type: CollectionType, key: string): string[] {
  if (type === 'list') return ['lrange', key, '0', '-1'];
  if (type === 'zset') return ['zrange', key, '0', '-1', 'withscores'];
  return [type === 'set' ? 'smembers' : 'hgetall', key];
}

/** Returns the command that adds members to a collection. */
export function addAll(type: CollectionType, key: string, members: readonly string[]): string[] {
  if (type === 'hash') return ['hset', key, ...members.flatMap((member, at) => [member, `${at}`])];
  if (type === 'zset') return ['zadd', key, ...members.flatMap((member, at) => [`${(at % 40) / 4}`, member])];
  return [type === 'set' ? 'sadd' : 'rpush', key, ...members];
}
