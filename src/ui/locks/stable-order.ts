/** Keeps live updates from taking the focus away from a table's row, which happens if its element is moved. */
import { useRef } from 'preact/hooks';

/**
 * Returns the items with a unique ID for each row. While a row of a table has the focus, the items keep their previous
 * order, and new ones are appended.
 */
export function useStableOrder<T>(items: readonly T[], idOf: (item: T) => string): (readonly [id: string, item: T])[] {
  const positions = useRef<ReadonlyMap<string, number>>(new Map());
  const counts: Map<string, number> = new Map();
  const rows = items.map((item) => {
    const id = idOf(item);
    const count = counts.get(id) ?? 0;
    counts.set(id, count + 1);
    return [`${count} ${id}`, item] as const;
  });
  const positionOf = (id: string): number => positions.current.get(id) ?? positions.current.size;
  if (document.activeElement?.closest('tbody')) rows.sort(([one], [other]) => positionOf(one) - positionOf(other));
  positions.current = new Map(rows.map(([id], index) => [id, index]));
  return rows;
}
