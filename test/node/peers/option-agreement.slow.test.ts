/** H25: nodes compare the options that must agree. */
import test from 'ava';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import type { OptionMismatch } from '../../../src/protocol/node-facts.ts';
import { decodeOptions } from '../../../src/protocol/options-codec.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { SimDatabase } from '../../../src/testing/store/sim-database.ts';
import {
  EVERY_STORE,
  LOCAL_BEHIND,
  LOCAL_THROUGH,
  SHARED_BEHIND,
  type StoredCluster,
  scenario,
} from '../support/stored-cluster.ts';

const EVENT = 'option differs between nodes';

function mismatchesOf({ node }: Seat): OptionMismatch[] {
  return node === null ? [] : ((nodeStatus(node).mismatches ?? []) as OptionMismatch[]);
}

function differingOptions({ seats }: StoredCluster): string[] {
  return seats.map((seat) =>
    mismatchesOf(seat)
      .map(({ option }) => option)
      .join(),
  );
}

scenario(
  'H25: nodes that run with the same options report no configuration mismatch, even after restarts',
  { stores: EVERY_STORE },
  async (t, c) => {
    await c.roll(c.primary.store.choice);
    await c.killAndStart();
    const resume = c.suffer('stalled');
    await c.sleep(8000);
    resume();
    await c.sleep(8000);
    t.deepEqual([differingOptions(c), c.logged(EVENT)], [['', '', ''], []]);
  },
);

scenario(
  'H25: a mismatch of --store-mode is reported until all nodes have restarted with the new mode',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const [first, ...others] = c.seats as [Seat, Seat, Seat];
    await c.roll(LOCAL_THROUGH, [first]);
    t.like(mismatchesOf(others[0]), [
      { option: '--store-mode', peer: first.address, ours: 'behind', theirs: 'through' },
    ]);
    await c.sleep(10_000);
    t.is(c.logged(EVENT).length, 4, 'each side of both pairs logs the difference once');
    await c.roll(LOCAL_THROUGH, others);
    t.deepEqual([differingOptions(c), c.map.store?.mode], [['', '', ''], 'through']);
  },
);

scenario(
  'H25: nodes report a --store mismatch if one of them uses a different shared database',
  { store: SHARED_BEHIND },
  async (t, c) => {
    const [odd] = c.backups;
    const { shared } = odd.store;
    const restartWith = async (database: SimDatabase): Promise<void> => {
      await c.stop([odd]);
      odd.store.shared = database;
      await c.start([odd]);
    };
    await restartWith(new SimDatabase());
    t.regex(String((await c.untilLogged(EVENT)).effect), /different databases/);
    t.like(mismatchesOf(c.primary), [{ option: '--store', peer: odd.address }]);
    await restartWith(shared);
    await c.sleep(5000);
    t.deepEqual(differingOptions(c), ['', '', '']);
  },
);

scenario(
  'H25: a voting-only node (witness) without --store causes no configuration mismatch warning',
  { store: LOCAL_THROUGH, prepare: makeWitness },
  async (t, c) => {
    await c.client.put('key', 'value');
    t.deepEqual([differingOptions(c), c.logged(EVENT)], [['', '', ''], []]);
  },
);

function makeWitness({ seats }: StoredCluster): void {
  const witness = seats[2] as Seat;
  witness.isWitness = true;
  witness.store.choice = null;
}

test('decodeOptions accepts unknown fields and rejects a malformed body', (t) => {
  const decode = (text: string): unknown => decodeOptions(Buffer.from(text));
  t.deepEqual(decode('{"future":"1"}'), { future: '1' });
  const malformed = [
    '',
    'null',
    '[]',
    '{"store":1}',
    '{"store":"\\n"}',
    `{"store":"${'x'.repeat(65)}"}`,
    `{${' '.repeat(5000)}}`,
  ];
  for (const text of malformed) t.is(decode(text), null, text);
});
