import test from 'ava';
import type { Timers } from '../../../src/base/ports.ts';
import type { VineNode } from '../../../src/client/vine/vine-node.ts';
import { changeWatch, memberWatch } from '../../../src/client/vine/watches.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { VineCommand } from '../../../src/protocol/vine-codec.ts';

test('a listener to all keys goes on at another node after its user has lost the right to one of them', async (t) => {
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

test('a restarted member is announced again when its previous incarnation is found dead', async (t) => {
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
