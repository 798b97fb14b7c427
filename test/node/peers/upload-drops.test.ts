import test from 'ava';
import type { Connection } from '../../../src/node/connection/connection.ts';
import { ChunkDrops, EntryDrops } from '../../../src/node/peers/upload-drops.ts';
import fc from '../../helpers/fast-check.ts';

/** A link that delivers frames in order, and loses those in flight when it breaks. */
class Link {
  readonly frames: { write: (opcode: number, upload: number) => void };
  readonly #peer: Set<number>;
  #onTheWay: (() => void)[] = [];

  constructor(peer: Set<number>) {
    this.#peer = peer;
    this.frames = { write: (_, upload) => this.send(() => this.#peer.delete(upload)) };
  }

  get connection(): Connection {
    return this as unknown as Connection;
  }

  send(arrive: () => void): void {
    this.#onTheWay.push(arrive);
  }

  /** Delivers the next `count` frames. */
  carry(count: number): void {
    for (const arrive of this.#onTheWay.splice(0, count)) arrive();
  }

  break(): void {
    this.#onTheWay = [];
  }
}

const steps = fc.array(fc.tuple(fc.constantFrom('value', 'carry', 'break'), fc.nat(4)), { maxLength: 60 });

test('a peer discards the chunks of every abandoned upload, even if its connections break at random', async (t) => {
  await fc.assert(
    fc.property(steps, (all) => {
      const peer = new Set<number>();
      const drops = new ChunkDrops();
      let link: Link | null = new Link(peer);
      all.forEach(([what, count], upload) => {
        if (what === 'value' && link !== null) {
          const { added } = drops;
          link.send(() => {
            peer.add(upload);
            if (count > 2) drops.answered(added);
          });
          drops.add(upload, link.connection);
        } else if (what === 'carry') link?.carry(count);
        else {
          link?.break();
          link = count > 1 ? new Link(peer) : null;
          if (link !== null) drops.linked(link.connection);
        }
      });
      const last = new Link(peer);
      drops.linked(last.connection);
      last.carry(Number.POSITIVE_INFINITY);
      return peer.size === 0;
    }),
  );
  t.pass();
});

test('a queued message that tells a peer to discard an upload is not sent if that upload is restarted', (t) => {
  const peer = new Set([7, 8]);
  const drops = new ChunkDrops();
  drops.add(7, null);
  drops.add(8, null);
  drops.cancel(7);
  const link = new Link(peer);
  drops.linked(link.connection);
  link.carry(9);
  t.deepEqual([...peer], [7]);
});

test('a message that cancels an upload is resent after each reconnect until the peer confirms it', (t) => {
  const peer = new Set([7]);
  const drops = new EntryDrops();
  drops.add(7);
  const first = new Link(peer);
  drops.flush(first.connection, 100);
  t.false(drops.answered(100), 'it may have left before the drop');
  first.break();
  drops.linkChanged();
  const second = new Link(peer);
  drops.flush(second.connection, 200);
  drops.flush(second.connection, 300);
  second.carry(1);
  t.is(peer.size, 0);
  t.true(drops.has(7), 'the value must not be sent again before that is known');
  t.true(drops.answered(201));
  t.false(drops.has(7));
});
