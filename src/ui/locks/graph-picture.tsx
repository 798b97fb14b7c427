/** Draws the wait-for graph as SVG. Arrows lead from a client to the lock that it waits for, and on to the holders. */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { OwnerDocument, WaitDocument } from '../../documents/lock-json.ts';
import { keyOf } from '../shared/bytes.ts';
import { escapeText } from '../shared/escape.ts';
import { formatDuration } from '../shared/format.ts';
import { BOX_HEIGHT, BOX_WIDTH, type Link, layOut, type Point, pathBetween } from './graph-layout.ts';
import { lockHref } from './parts.tsx';

/** The number of monospace characters that fit into a box. */
const TITLE_LENGTH_MAX = 21;
/** The space that is left for a scrollbar, which may appear when the picture grows. */
const SCROLLBAR_WIDTH = 18;

interface Box {
  readonly kind: 'client' | 'lock';
  readonly title: string;
  readonly subtitle: string;
  readonly href?: string | undefined;
}

interface Arrow extends Link {
  readonly kind: 'waits' | 'held' | 'behind';
  readonly isInCycle: boolean;
}

export function GraphPicture({ waits }: { readonly waits: readonly WaitDocument[] }): VNode {
  const { boxes, arrows } = shapesOf(waits);
  const region = useRef<HTMLElement>(null);
  const [widthMax, setWidthMax] = useState(Number.POSITIVE_INFINITY);
  useLayoutEffect(() => {
    const element = region.current as HTMLElement;
    const measure = (): void => setWidthMax(element.offsetWidth - SCROLLBAR_WIDTH);
    measure();
    addEventListener('resize', measure);
    return () => removeEventListener('resize', measure);
  }, []);
  const layout = layOut(arrows, widthMax);
  const { width, height, scale, isTransposed } = layout;
  const cornerOf = (id: string): Point => layout.boxes.get(id) as Point;
  const inCycle = new Set(arrows.flatMap(({ from, isInCycle }) => (isInCycle ? [from] : [])));
  return (
    <section
      ref={region}
      class={`scroll lock-graph ${isTransposed ? 'down' : ''}`}
      aria-label="Picture of the wait-for graph; the table below has the same data"
      // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to focus a region to scroll it
      tabIndex={0}
    >
      {/* biome-ignore lint/a11y/noSvgWithoutTitle: the enclosing region has the label, and a title would be a tooltip */}
      <svg width={width * scale} height={height * scale} viewBox={`0 0 ${width} ${height}`}>
        <defs>
          {['plain', 'cycle'].map((name) => (
            <marker
              key={name}
              id={`arrow-${name}`}
              class={name}
              markerUnits="userSpaceOnUse"
              markerWidth="9"
              markerHeight="10"
              refX="9"
              refY="5"
              orient="auto"
            >
              <path d="M0 0L9 5L0 10z" />
            </marker>
          ))}
        </defs>
        <g>
          {/* The arrows of cycles are drawn last, so that no other arrow covers them. */}
          {[...arrows].reverse().map(({ from, to, kind, isInCycle }) => (
            <path
              key={`${from} ${to}`}
              class={`arrow ${kind} ${isInCycle ? 'cycle' : ''}`}
              d={pathBetween(cornerOf(from), cornerOf(to), isTransposed)}
              marker-end={`url(#arrow-${isInCycle ? 'cycle' : 'plain'})`}
            />
          ))}
        </g>
        <g>
          {/* The order is independent of the layout, because moving an element would take the focus away from it. */}
          {[...boxes.keys()].sort().map((id) => (
            <BoxShape key={id} box={boxes.get(id) as Box} corner={cornerOf(id)} isInCycle={inCycle.has(id)} />
          ))}
        </g>
      </svg>
    </section>
  );
}

function BoxShape({ box, corner, isInCycle }: { box: Box; corner: Point; isInCycle: boolean }): VNode {
  const { kind, subtitle, href } = box;
  const title = escapeText(box.title);
  const shape = (
    <g class={`box ${kind} ${isInCycle ? 'cycle' : ''}`} transform={`translate(${corner.x} ${corner.y})`}>
      {href === undefined && <title>{title}</title>}
      <rect width={BOX_WIDTH} height={BOX_HEIGHT} rx={kind === 'lock' ? 4 : BOX_HEIGHT / 2} />
      <svg x="6" width={BOX_WIDTH - 12} height={BOX_HEIGHT} role="presentation">
        <text class="name" x="50%" y="20">
          {shorten(title)}
        </text>
        <text class="detail" x="50%" y="36">
          {subtitle}
        </text>
      </svg>
    </g>
  );
  if (href === undefined) return shape;
  return (
    <a href={href}>
      <title>{title}</title>
      {shape}
    </a>
  );
}

/** Removes the middle of a long text, because keys and client names often differ only at the end. */
function shorten(text: string): string {
  const characters = [...text];
  const half = (TITLE_LENGTH_MAX - 1) / 2;
  if (characters.length <= TITLE_LENGTH_MAX) return text;
  return `${characters.slice(0, half).join('')}…${characters.slice(-half).join('')}`;
}

/** Converts the edges between clients to boxes and arrows. The edges of cycles come first, so their arrows prevail. */
function shapesOf(waits: readonly WaitDocument[]): { boxes: Map<string, Box>; arrows: Arrow[] } {
  const boxes: Map<string, Box> = new Map();
  const arrows: Map<string, Arrow> = new Map();
  const addBox = (id: string, box: Box): string => {
    if (!boxes.has(id)) boxes.set(id, box);
    return id;
  };
  const addArrow = (from: string, to: string, kind: Arrow['kind'], isInCycle: boolean): void => {
    if (!arrows.has(`${from} ${to}`)) arrows.set(`${from} ${to}`, { from, to, kind, isInCycle });
  };
  const waitedMs = new Map(waits.map((wait) => [wait.from.id, wait.waitedMs]));
  const addClient = ({ id, name, flow }: OwnerDocument): string => {
    const ms = waitedMs.get(id);
    const subtitle = `${flow > 0 ? `flow ${flow} · ` : ''}${ms === undefined ? 'holder' : `waiting ${formatDuration(ms)}`}`;
    return addBox(`client ${id}`, { kind: 'client', title: name, subtitle });
  };
  const addWait = (wait: WaitDocument, isInCycle: boolean): void => {
    const title = keyOf(wait);
    const subtitle = wait.heldMs === null ? wait.kind : `${wait.kind} · held ${formatDuration(wait.heldMs)}`;
    const lock = addBox(`lock ${title}`, { kind: 'lock', title, subtitle, href: lockHref(wait) });
    const delay = { kind: 'client', title: 'lock-delay', subtitle: 'the holder was lost' } as const;
    addArrow(addClient(wait.from), lock, 'waits', isInCycle);
    if (wait.held !== null)
      addArrow(lock, wait.to ? addClient(wait.to) : addBox(`delay ${title}`, delay), 'held', isInCycle);
  };
  // The order within a queue is drawn only where it is part of a cycle.
  for (const wait of waits) {
    if (wait.cycle === null) continue;
    if (wait.held === null && wait.to) addArrow(addClient(wait.from), addClient(wait.to), 'behind', true);
    else addWait(wait, true);
  }
  for (const wait of waits) addWait(wait, false);
  return { boxes, arrows: [...arrows.values()] };
}
