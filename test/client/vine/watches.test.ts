import test from 'ava';
import type { Timers } from '../../../src/base/ports.ts';
import type { VineNode } from '../../../src/client/vine/vine-node.ts';
import { changeWatch, memberWatch } from '../../../src/client/vine/watches.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { VineCommand } from '../../../src/protocol/vine-codec.ts';

test('a gossip map listener for all keys continues after a failover even if one key is now forbidden', async (t) => {
  const heard: string[] = [];
  const refused: string[] = [];
  const step = changeWatch('', ({ key }) => heard.push(key));
  const nodeWith = (feed: string, key: string) =>
    ({
      async request(command: number, asked: string) {
        if (command === VineCommand.changes) return { feed, cursor: 1, floor: 0, changes: [{ key, value: 'v' }] };
        refused.push(asked);
        throw new KeyvalError('KV_FORBIDDEN', 'no right');
      },
    }) as unknown as VineNode;
  for (const node of [nodeWith('first', 'lost'), nodeWith('second', 'a'), nodeWith('second', 'b')])
    await step(node, new AbortController());
  t.deepEqual(heard, ['lost', 'a', 'b']);
  t.deepEqual(refused, ['lost']);
});

test('when a gossip member restarts and its old process is reported as dead only later, the membership listener is told again that the member is alive', async (t) => {
  const events: string[] = [];
  const timers = {
    after(_ms: number, run: () => void) {
      const handle = setImmediate(run);
      return { cancel: () => clearImmediate(handle) };
    },
  } as Timers;
  const step = memberWatch(timers, ({ incarnation, state }) => events.push(`${incarnation} ${state}`));
  for (const announced of [['old'], ['old', 'new'], ['new'], ['new']]) {
    const members = announced.map((incarnation) => ({ name: 'bob', incarnation, state: 'alive', isSelf: false }));
    await step({ request: async () => ({ members, announced }) } as unknown as VineNode, new AbortController());
  }
  t.deepEqual(events, ['new alive', 'old dead', 'new alive']);
});

for (const isMapLost of [true, false]) {
  const title = isMapLost
    ? 'after a restart of all nodes, a listener receives a write although the clock has gone back'
    : 'after a failover, a listener does not receive an older write from a node that knew the previous node';
  test(title, async (t) => {
    const values: unknown[] = [];
    const step = changeWatch('k', ({ value }) => values.push(value));
    const nodeWith = (feed: string, timeMs: number, known: string[]) =>
      ({
        async request(command: number, key: string, asked: { feed: string; cursor: number }) {
          if (command !== VineCommand.changes)
            return { isSynced: true, members: known.map((incarnation) => ({ incarnation })) };
          const isCurrent = asked.feed === feed && asked.cursor === 1;
          const changes = isCurrent ? [] : [{ key, value: feed, stamp: [timeMs, 0, 1, 1] }];
          return { feed, cursor: 1, floor: 0, changes };
        },
      }) as unknown as VineNode;
    const next = nodeWith('second', 1000, isMapLost ? ['second'] : ['first', 'second']);
    for (const node of [nodeWith('first', 9000, ['first']), next, next, next]) await step(node, new AbortController());
    t.deepEqual(values, isMapLost ? ['first', 'second'] : ['first']);
  });
}
