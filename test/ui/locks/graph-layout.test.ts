/** The layout of the wait-for graph. */
import test from 'ava';
import { BOX_HEIGHT, BOX_WIDTH, layOut, type Point } from '../../../src/ui/locks/graph-layout.ts';
import fc from '../../helpers/fast-check.ts';

test('the graph of lock waits draws a deadlock cycle in one row, with other waiters below it', (t) => {
  const { boxes } = layOut(
    ['ax', 'xb', 'by', 'ya', 'cy'].map(([from = '', to = '']) => ({ from, to })),
    1200,
  );
  const at = (id: string) => boxes.get(id) as Point;
  const [a, x, b, y, c] = [at('a'), at('x'), at('b'), at('y'), at('c')];
  t.is(new Set([a.y, x.y, b.y, y.y]).size, 1);
  t.true(a.x < x.x && x.x < b.x && b.x < y.x);
  t.true(c.x === b.x && c.y > b.y);
});

test('for any graph of lock waits, the layout places the box of every vertex inside the drawing, and no two boxes overlap', async (t) => {
  const id = fc.nat(15).map(String);
  await fc.assert(
    fc.property(
      fc.array(fc.record({ from: id, to: id }), { maxLength: 30 }),
      fc.constantFrom(300, 1200),
      (links, widthMax) => {
        const { boxes, width, height } = layOut(links, widthMax);
        const corners = [...boxes.values()];
        t.is(boxes.size, new Set(links.flatMap(({ from, to }) => [from, to])).size);
        for (const { x, y } of corners) {
          t.true(x >= 0 && y >= 0 && x + BOX_WIDTH <= width && y + BOX_HEIGHT <= height);
          t.is(
            corners.filter((other) => Math.abs(other.x - x) < BOX_WIDTH && Math.abs(other.y - y) < BOX_HEIGHT).length,
            1,
          );
        }
      },
    ),
  );
});

test('the drawing of a deadlock cycle with up to 12 vertices fits the window at a readable size', async (t) => {
  const sizes = fc.record({
    length: fc.integer({ min: 2, max: 12 }),
    tail: fc.nat(8),
    widthMax: fc.integer({ min: 260, max: 2000 }),
  });
  await fc.assert(
    fc.property(sizes, ({ length, tail, widthMax }) => {
      const cycle = Array.from({ length }, (_, at) => ({ from: `c${at}`, to: `c${(at + 1) % length}` }));
      const waits = Array.from({ length: tail }, (_, at) => ({ from: `w${at}`, to: at === 0 ? 'c0' : `w${at - 1}` }));
      const { boxes, scale } = layOut([...cycle, ...waits], widthMax);
      t.true(scale >= 0.8 && scale <= 1);
      for (const { from } of cycle) t.true(((boxes.get(from) as Point).x + BOX_WIDTH) * scale <= widthMax);
    }),
  );
});
