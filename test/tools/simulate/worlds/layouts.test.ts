import test from 'ava';
import { survivableLosses } from '../../../../tools/simulate/worlds/layouts.ts';
import { founderOf, mapOf } from '../../../cluster/support/cluster-maps.ts';

/** Lists the slots of each survivable loss, with `!` if the cluster stops. A witness is in zone `w`. */
function lossesOf(zones: string[], settings = {}): string {
  const members = zones.map((zone, slot) => ({ ...founderOf(slot + 1, zone === 'w' ? 'witness' : 'data'), zone }));
  return survivableLosses(mapOf(zones.length, { members, min: 0, ...settings }))
    .map((loss) => `${loss.members.map(({ slot }) => slot).join('')}${loss.staysAvailable ? '' : '!'}`)
    .join(' ');
}

test('a single node or replica survives nothing', (t) => {
  t.is(lossesOf(['']), '');
  t.is(lossesOf(['', '', ''], { replicas: 1 }), '');
});

test('two data nodes retain their keys, and stay available with a witness if min is 1', (t) => {
  t.is(lossesOf(['', '']), '0! 1!');
  t.is(lossesOf(['', '', 'w'], { min: 1 }), '0 1 2');
  t.is(lossesOf(['', '', 'w']), '0! 1! 2');
});

test('two zones retain their keys, and stay available with a witness in a third', (t) => {
  t.is(lossesOf([...'aab']), '01! 2! 0 1 2');
  t.is(lossesOf([...'aabbw']), '01 23 4 0 1 2 3 4');
});
