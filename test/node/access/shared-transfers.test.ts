/** One user takes all that it can get of a node's uploads, imports or gossip polls, and another must still be served. */
import test from 'ava';
import { LongPolls } from '../../../src/gossip/node/long-polls.ts';
import { BulkRequests, LOADS_MAX } from '../../../src/node/bulk/bulk-requests.ts';
import { ClientUploads, UPLOADED_BYTES_MAX } from '../../../src/node/connection/client-uploads.ts';
import type { Connection } from '../../../src/node/connection/connection.ts';
import type { Evictor } from '../../../src/node/eviction/evictor.ts';
import { u32, upload } from '../../helpers/bodies.ts';
import { Caller } from '../support/caller.ts';
import { contextOf } from '../support/context.ts';

const UPLOAD_BYTES = 64 * 2 ** 20;

/** Takes one item of a limit on a connection, and returns whether the node accepted it. */
type Take = (from: Connection) => boolean;

function contextWithUsers(isShared: boolean) {
  const context = contextOf({ ports: { openBulkWriter: () => new Promise(() => undefined) } });
  Object.defineProperty(context.access, 'isShared', { value: isShared });
  return context;
}

function uploads(isShared: boolean): Take {
  const evictor = { admitUpload: () => null, isOn: false } as unknown as Evictor;
  const all = new ClientUploads(contextWithUsers(isShared), () => evictor);
  let number = 0;
  return (from) => {
    const body = upload(++number, UPLOAD_BYTES, 0, new Uint8Array(1));
    try {
      return !all.of(from).receive(body, 0, body.length);
    } catch {
      return false;
    }
  };
}

function imports(isShared: boolean): Take {
  const requests = new BulkRequests(contextWithUsers(isShared));
  const body = Buffer.concat([u32(60_000), Buffer.from([0]), Buffer.from('{"key":"k","value":"v"}\n')]);
  return (from) => {
    requests.load(from, 1, body, 0, body.length);
    return from.frames.length === 0;
  };
}

function gossipPolls(isShared: boolean): Take {
  const context = contextWithUsers(isShared);
  const polls = new LongPolls(context.ports.timers, context.access);
  return (from) => polls.add(from, 'key', 60_000, () => undefined);
}

function connectionOf(userId: number): Connection {
  return Object.assign(new Caller(), { userId }) as unknown as Connection;
}

/** Returns how many items a user gets, if it opens another connection whenever the current one is rejected. */
function exhaust(take: Take, userId: number): number {
  for (let count = 0; ;) {
    const before = count;
    for (const connection = connectionOf(userId); take(connection);) count += 1;
    if (count === before) return count;
  }
}

const LIMITS = [
  ['uploads', uploads, UPLOADED_BYTES_MAX / UPLOAD_BYTES],
  ['imports', imports, LOADS_MAX],
  ['gossip polls', gossipPolls, 100_000],
] as const;

for (const [name, create, limit] of LIMITS) {
  test(`if a cluster has only one user account, that user can fill a node's entire quota of ${name}`, (t) => {
    t.is(exhaust(create(false), 1), limit);
  });

  test(`if a cluster has several user accounts, one user can fill only 7/8 of a node's quota of ${name}`, (t) => {
    const take = create(true);
    const share = (limit * 7) / 8;
    t.is(exhaust(take, 1), share);
    t.true(take(connectionOf(2)));
  });
}
