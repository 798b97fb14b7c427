/** Tests how `npm run incidents` compares, reports and caches the outcomes of stories. */
import { appendFileSync, mkdtempDisposableSync, readdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { hashStoryCode, OutcomeCache } from '../../../tools/incidents/cache.ts';
import { compareStory, hasFailed, type Player, type Result, type Trade } from '../../../tools/incidents/compare.ts';
import type { Outcome } from '../../../tools/incidents/family.ts';
import { findingText, totalsText } from '../../../tools/incidents/report.ts';
import type { Harm } from '../../../tools/incidents/story/play.ts';
import { drawStory } from '../../../tools/incidents/story/story.ts';

const NO_HARM = { failedCalls: 0, lostLocks: 0, lostKeys: 0, longestWaitMs: 0, copiedBytes: 0, recoveryMs: 0 };
const HARMLESS: Outcome = { harm: NO_HARM, problems: [] };
const STUCK: Outcome = { harm: NO_HARM, problems: [{ rule: 'writes', text: 'writes fail or hang' }] };
const SOURCES = ['present', 'old'];

/** Returns an outcome for a variant of a story. */
type Script = (variant: number) => Outcome;

function causing(harm: Partial<Harm>): Script {
  return () => ({ harm: { ...NO_HARM, ...harm }, problems: [] });
}

function compare(now: Script, before: Script, trades: readonly Trade[] = []): Promise<Result> {
  const playerOf = (name: string, script: Script): Player => ({ name, play: async ({ variant }) => script(variant) });
  return compareStory(5, { judged: playerOf('present', now), releases: [playerOf('old', before)], trades });
}

for (const harm of ['failedCalls', 'lostLocks', 'lostKeys'] as const) {
  test(`a story fails if its ${harm} rise in every repetition`, async (t) => {
    const result = await compare(causing({ [harm]: 8 }), causing({ [harm]: 1 }));
    t.true(hasFailed(result));
    t.regex(findingText(result, SOURCES) ?? '', /rise since old: (1 to 8, ){4}1 to 8\n.*incidents -- --replay 5$/s);
  });
}

test('a story passes if a repetition does not show the rise, and is not repeated further', async (t) => {
  const variants: number[] = [];
  const now: Script = (variant) => (variants.push(variant) < 3 ? causing({ lostLocks: 8 })(variant) : HARMLESS);
  const result = await compare(now, () => HARMLESS);
  t.false(hasFailed(result));
  t.is(findingText(result, SOURCES), null);
  t.deepEqual(variants, [0, 1, 2]);
});

test('a story passes if its harm falls, rises within the noise, or is only a longer wait', async (t) => {
  t.false(hasFailed(await compare(() => HARMLESS, causing({ lostKeys: 50 }))));
  t.false(hasFailed(await compare(causing({ failedCalls: 110 }), causing({ failedCalls: 100 }))));
  t.false(hasFailed(await compare(causing({ longestWaitMs: 4000 }), () => HARMLESS)));
});

test('the harm of two events is not compared with that of a release that may have stopped after the first', async (t) => {
  const seedWith = (events: number): number =>
    [...Array(50).keys()].find((seed) => drawStory(seed).events.length === events) as number;
  const judged: Player = { name: 'present', play: async () => causing({ lostLocks: 8 })(0) };
  const comparison = { judged, releases: [{ name: 'old', play: async () => STUCK }], trades: [] };
  t.false(hasFailed(await compareStory(seedWith(2), comparison)));
  t.true(hasFailed(await compareStory(seedWith(1), comparison)));
});

test('a story fails if it does not end normally on the judged source, whatever the release does', async (t) => {
  t.true(
    hasFailed(
      await compare(
        () => STUCK,
        () => STUCK,
      ),
    ),
  );
  t.false(
    hasFailed(
      await compare(
        () => HARMLESS,
        () => STUCK,
      ),
    ),
  );
});

test('a quick comparison plays a story on the release only if its harm could be a rise', async (t) => {
  const releases = [{ name: 'old', play: async () => HARMLESS }];
  const compareQuickly = (harm: Partial<Harm>): Promise<Result> =>
    compareStory(5, {
      judged: { name: 'present', play: async () => causing(harm)(0) },
      releases,
      trades: [],
      isQuick: true,
    });
  t.is((await compareQuickly({ failedCalls: 2 })).outcomes.length, 1);
  t.true(hasFailed(await compareQuickly({ failedCalls: 3 })));
});

test('a trade accepts a rise only for its release, its harm, its stories and its size', async (t) => {
  const trade: Trade = {
    release: 'old',
    harm: 'lostLocks',
    appliesTo: ({ seed }) => seed === 5,
    riseMax: 1,
    reason: 'a reason',
  };
  const failsWith = async (change: Partial<Trade>): Promise<boolean> =>
    hasFailed(await compare(causing({ lostLocks: 1 }), () => HARMLESS, [{ ...trade, ...change }]));
  t.false(await failsWith({}));
  t.true(await failsWith({ release: 'older' }));
  t.true(await failsWith({ harm: 'lostKeys' }));
  t.true(await failsWith({ appliesTo: () => false }));
  t.true(await failsWith({ riseMax: 0.4 }));
});

test('a trade does not accept a rise that exceeds its size in most repetitions', async (t) => {
  const trade: Trade = { release: 'old', harm: 'lostLocks', appliesTo: () => true, riseMax: 1, reason: 'a reason' };
  const now: Script = (variant) => causing({ lostLocks: variant === 0 ? 1 : 9 })(variant);
  t.true(hasFailed(await compare(now, () => HARMLESS, [trade])));
});

test('the table adds up the harm of each source side by side', async (t) => {
  const results = [
    await compare(causing({ failedCalls: 3 }), causing({ failedCalls: 4 })),
    await compare(() => STUCK, causing({ failedCalls: 5 })),
  ];
  t.regex(totalsText(results, SOURCES), /^all +2 +1 \/ 0 +3 \/ 9 /m);
});

test('the cache returns an outcome only for the same commit, code, seed and variant', (t) => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'keyval-incidents-'));
  const take = { seed: 1, variant: 0 };
  new OutcomeCache(folder.path, 'commit', 'code').add(take, STUCK);
  appendFileSync(join(folder.path, readdirSync(folder.path)[0] as string), '\n["2/0",{"ha');
  const cache = new OutcomeCache(folder.path, 'commit', 'code');
  t.deepEqual(cache.get(take), STUCK);
  t.is(cache.get({ seed: 1, variant: 1 }), undefined);
  t.is(cache.get({ seed: 2, variant: 0 }), undefined);
  t.is(new OutcomeCache(folder.path, 'other', 'code').get(take), undefined);
  t.is(new OutcomeCache(folder.path, 'commit', 'other').get(take), undefined);
});

test('the hash of the story code changes with the contents of a file', (t) => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'keyval-incidents-'));
  const hashWith = (text: string): string => {
    writeFileSync(join(folder.path, 'story.ts'), text);
    return hashStoryCode(folder.path);
  };
  t.not(hashWith('one'), hashWith('two'));
});
