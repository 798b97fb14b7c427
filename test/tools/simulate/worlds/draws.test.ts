import test from 'ava';
import { Draws, FIRST_WORLD_SEED } from '../../../../tools/simulate/worlds/draws.ts';

const SEEDS = Array.from({ length: 200 }, (_, at) => FIRST_WORLD_SEED + at);

test('seeds draw every combination of two dimensions', (t) => {
  const pairOf = (draws: Draws) => `${draws.pick('one', [1, 2, 3])}${draws.pick('other', [1, 2, 3])}`;
  t.is(new Set(SEEDS.map((seed) => pairOf(new Draws(seed)))).size, 9);
});

test('drawing or fixing one dimension changes no other', (t) => {
  for (const seed of SEEDS) {
    const draws = new Draws(seed, { one: '2' });
    t.is(draws.pick('one', [1, 2, 3]), 2);
    t.is(draws.pick('other', [1, 2, 3]), new Draws(seed).pick('other', [1, 2, 3]));
  }
});

test('a fixed value that the dimension lacks is rejected with the valid ones', (t) => {
  t.throws(() => new Draws(FIRST_WORLD_SEED, { min: '9' }).pick('min', [1, 2, 2]), {
    code: 'KV_USAGE',
    message: "--set min must be one of 1, 2; got '9'",
  });
});
