/** The layout of the wait-for graph. */
import test from 'ava';
import { BOX_HEIGHT, BOX_WIDTH, layOut, type Point } from '../../../src/ui/locks/graph-layout.ts';
import fc from '../../helpers/fast-check.ts';

test('a cycle forms one row, and other waiters are placed below it, to the left of their lock', (t) => {
  const { boxes } = layOut(['ax', 'xb', 'by', 'ya', 'cy'].map(([from = '', to = '']) => ({ from, to })));
  const at = (id: string) => boxes.get(id) as Point;
  const [a, x, b, y, c] = [at('a'), at('x'), at('b'), at('y'), at('c')];
  t.is(new Set([a.y, x.y, b.y, y.y]).size, 1);
  t.true(a.x < x.x && x.x < b.x && b.x < y.x);
  t.true(c.x === b.x && c.y > b.y);
});

test('in any graph, every vertex has a box inside the picture, and no boxes overlap', (t) => {
  const id = fc.nat(15).map(String);
  fc.assert(
    fc.property(fc.array(fc.record({ from: id, to: id }), { maxLength: 30 }), (links) => {
      const { boxes, width, height } = layOut(links);
      const corners = [...boxes.values()];
      t.is(boxes.size, new Set(links.flatMap(({ from, to }) => [from, to])).size);
      for (const { x, y } of corners) {
        t.true(x >= 0 && y >= 0 && x + BOX_WIDTH <= width && y + BOX_HEIGHT <= height);
        t.is(
          corners.filter((other) => Math.abs(other.x - x) < BOX_WIDTH && Math.abs(other.y - y) < BOX_HEIGHT).length,
          1,
        );
      }
    }),
  );
});
