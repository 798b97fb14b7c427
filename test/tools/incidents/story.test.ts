/** Tests how the stories of `npm run incidents` are drawn, and the memory thresholds with which they run. */
import { readFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import test from 'ava';
import { memoryLimitsOf } from '../../../src/node/memory-limits.ts';
import { withProductionProportions } from '../../../tools/incidents/story/source.ts';
import { drawStory, kindOf, LAYOUTS, type Story } from '../../../tools/incidents/story/story.ts';

const stories = Array.from({ length: 1000 }, (_, index) => drawStory(index + 1));

/** Returns the distinct values that `read` finds in the stories, in sorted order. */
function valuesOf(read: (story: Story) => unknown): unknown[] {
  return [...new Set(stories.flatMap(read))].sort();
}

test('a seed always draws the same story', (t) => {
  t.deepEqual(drawStory(7), stories[6]);
  t.notDeepEqual(drawStory(8), { ...stories[6], seed: 8 });
});

test('a thousand stories include every layout, store, outage and type of event', (t) => {
  const outages = valuesOf(({ events }) => events.flatMap((event) => ('outage' in event ? event.outage : [])));
  const types = valuesOf(({ events }) => events.map(({ type }) => type));
  const stores = valuesOf(({ store }) => store && `${store.kind} ${store.mode}`);
  t.deepEqual(
    valuesOf(({ layout }) => layout),
    LAYOUTS.map(([layout]) => layout).sort(),
  );
  t.deepEqual(
    valuesOf(({ replicas }) => replicas),
    [2, 3, 4, 5],
  );
  t.deepEqual(stores, [null, 'local behind', 'local through', 'shared behind', 'shared through'].sort());
  t.deepEqual(outages, ['pause', 'kill', 'power-off', 'cut', 'stop', 'wipe'].sort());
  t.deepEqual(types, ['node', 'zone', 'roll', 'stalls', 'add', 'replace'].sort());
});

test('only a cluster with eviction is filled completely', (t) => {
  t.deepEqual(
    valuesOf(({ memory, eviction }) => (memory === 'full' ? eviction : [])),
    ['lru', 'ttl'],
  );
});

test('no story wipes a majority of the voters', (t) => {
  const wiped = valuesOf(({ layout, events }) =>
    events.flatMap((event) => ('outage' in event && event.outage === 'wipe' ? `${event.type} of ${layout}` : [])),
  );
  t.true(wiped.includes('zone of aabbW'));
  t.deepEqual(
    ['node of -', 'zone of aab', 'zone of aabb'].filter((one) => wiped.includes(one)),
    [],
  );
});

test('the kind of a story names its event, and whether the cluster is a cache', (t) => {
  const outage = { type: 'zone', victim: 0, outage: 'cut', seconds: 65 } as const;
  const story: Story = { ...drawStory(1), eviction: 'none', events: [outage] };
  t.is(kindOf(story), 'long zone outage');
  t.is(kindOf({ ...story, eviction: 'lru', events: [{ ...outage, seconds: 35 }] }), 'short zone outage, cache');
  t.is(kindOf({ ...story, events: [outage, { type: 'roll' }] }), 'two events');
});

test('the rewritten memory thresholds of a small limit have the proportions of production', async (t) => {
  const text = readFileSync(new URL('../../../src/node/memory-limits.ts', import.meta.url), 'utf8');
  const code = stripTypeScriptTypes(withProductionProportions(text));
  const rewritten = await import(`data:text/javascript,${encodeURIComponent(code)}`);
  const limit = 2 ** 22;
  t.is(memoryLimitsOf(limit).emergency, 5 * limit);
  t.like(rewritten.memoryLimitsOf(limit), { writes: limit, emergency: 1.25 * limit, buffers: limit / 4 });
});

test('rewriting the memory thresholds throws if their function is missing', (t) => {
  t.throws(() => withProductionProportions('export const limits = {};'), { message: /must contain/ });
});
