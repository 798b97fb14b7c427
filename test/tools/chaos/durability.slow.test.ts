/** Kills all nodes of a real cluster under load, and checks what the store has retained. */
import test from 'ava';
import { crashes, faultOf } from '../../../tools/chaos/durability/crashes.ts';
import { DEFAULT_SETUP } from '../../../tools/chaos/durability/filling.ts';
import { needs } from '../../helpers/needs.ts';

for (const nodes of [3, 1]) {
  test.serial(
    `with default options, a cluster of ${nodes} resumes after kills of all nodes with every acknowledged write`,
    async (t) => {
      t.timeout(240_000);
      const { rounds, faults } = await crashes({
        ...DEFAULT_SETUP,
        nodes,
        keys: 1024,
        rounds: 2,
        seconds: 0.3,
        port: 25_950,
      });
      t.deepEqual(faults, []);
      t.true(rounds.every(({ answered, lost }) => answered > 0 && lost === 0));
    },
  );
}

for (const [store, mode] of [
  ['sqlite', 'behind'],
  ['sqlite', 'through'],
  ['postgres', 'through'],
] as const) {
  (store === 'postgres' ? needs('postgres') : test).serial(
    `with a ${store} store in write-${mode} mode, killing all nodes loses only the acknowledged writes, if any, that this mode allows to be lost`,
    async (t) => {
      t.timeout(240_000);
      // One run covers both merge policies, and is killed with `store-merge=size`.
      const changesMerge = store === 'sqlite' && mode === 'through';
      const load = { keys: 2000, rounds: 1, seconds: 0.8, port: 25_950 };
      const { rounds, faults } = await crashes({ store, mode, changesMerge, ...load });
      t.deepEqual(faults, []);
      t.true(rounds.every(({ answered, lost }) => answered > 0 && (mode === 'behind' || lost === 0)));
    },
  );
}

test('the durability checker tolerates a lost write only if it was acknowledged too recently to be persisted', (t) => {
  const nowMs = Date.now() - 60_000;
  const old = new Map([['k', 'old']]);
  for (const value of ['new', null]) {
    const writes = [{ key: 'k', value, calledMs: nowMs, answeredMs: nowMs + 1 }];
    t.is(faultOf(old, writes, new Map([['k', value]]), nowMs + 2), null);
    t.not(faultOf(old, writes, old, nowMs + 2), null);
    t.is(faultOf(old, writes, old, nowMs), null);
  }
});
