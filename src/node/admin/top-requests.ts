/** Serves the CLUS command `top`: it samples this node's requests, and replies with what the viewer may see. */
import * as v from 'valibot';
import {
  rowsToReport,
  TOP_DURATION_MS,
  TOP_LIMIT,
  TOP_ORDERS,
  type TopAnswer,
  type TopClient,
  type TopOrder,
} from '../../protocol/top-facts.ts';
import { SUPERUSER } from '../access/access.ts';
import { ALL_KEYS, type User } from '../access/user.ts';
import { type ReplyTarget, replyDocument } from '../connection/reply.ts';
import { SAMPLED_KEY_BYTES_MAX, type Sample, type TrafficSampler } from '../connection/traffic-sampler.ts';
import type { NodeContext } from '../context.ts';

/**
 * The limits on concurrent sampling windows. Users without `admin` get only a part of the windows, so that they cannot
 * lock out an operator or each other.
 */
const WINDOWS_MAX = { all: 16, withoutAdmin: 8, ofOneUser: 4 } as const;
/**
 * The number of rows that a reply lists for one order. A node reports more rows than are shown, because a row can be
 * among the busiest only in the sum of all nodes.
 */
const ROWS_MAX: number = 3 * TOP_LIMIT.max;
/** The interval for checking whether the viewer has disconnected or stopped the sample. */
const CHECK_MS = 250;

const requestSchema = v.object({
  command: v.literal('top'),
  durationMs: v.pipe(v.number(), v.minValue(TOP_DURATION_MS.min), v.maxValue(TOP_DURATION_MS.max)),
  by: v.picklist(TOP_ORDERS),
  user: v.exactOptional(v.string()),
  id: v.exactOptional(v.number()),
});
const stopSchema = v.object({ command: v.literal('top-stop'), id: v.number() });

export class TopRequests {
  readonly #context: NodeContext;
  readonly #sampler: TrafficSampler;
  readonly #windows: Set<{ readonly to: ReplyTarget; readonly id: number | undefined; endMs: number }> = new Set();

  constructor(context: NodeContext, sampler: TrafficSampler) {
    this.#context = context;
    this.#sampler = sampler;
  }

  /** Opens a window and replies at its end. Returns false if `request` is not a valid `top` or `top-stop`. */
  serve(request: unknown, to: ReplyTarget, messageId: number): boolean {
    const { access, ports } = this.#context;
    if (v.is(stopSchema, request)) {
      for (const window of this.#windows)
        if (window.to === to && window.id === request.id) window.endMs = ports.clock.monotonicMs();
      replyDocument(to, messageId, {});
      return true;
    }
    if (!v.is(requestSchema, request)) return false;
    const viewer = { user: to.user ?? (request.user === undefined ? SUPERUSER : access.byName(request.user)) };
    if (!this.#admits(viewer.user)) {
      // A client would retry after KV_OVERLOADED, until too little of its deadline is left for the sample.
      replyDocument(to, messageId, { isBusy: true });
      return true;
    }
    this.#sampler.open(viewer);
    const window = { to, id: request.id, endMs: ports.clock.monotonicMs() + request.durationMs };
    this.#windows.add(window);
    const check = (): void => {
      const leftMs = Math.ceil(window.endMs - ports.clock.monotonicMs());
      if (leftMs > 0 && !to.closed) ports.timers.after(Math.min(leftMs, CHECK_MS), check);
      else {
        this.#windows.delete(window);
        replyDocument(to, messageId, answerOf(this.#sampler.close(viewer), viewer.user, request.by));
      }
    };
    check();
    return true;
  }

  #admits(user: User): boolean {
    const users = this.#sampler.viewers.map((viewer) => viewer.user);
    if (users.length >= WINDOWS_MAX.all) return false;
    if (isAdmin(user)) return true;
    const limited = users.filter((other) => !isAdmin(other));
    const own = limited.filter((other) => other === user);
    return limited.length < WINDOWS_MAX.withoutAdmin && own.length < WINDOWS_MAX.ofOneUser;
  }
}

function isAdmin(user: User): boolean {
  return user.may('admin', ALL_KEYS);
}

function answerOf(sample: Sample, viewer: User, by: TopOrder): TopAnswer {
  const bytesOf = (item: string): Buffer => Buffer.from(item.slice(0, SAMPLED_KEY_BYTES_MAX), 'latin1');
  const users = sample.users.rows().filter(({ item }) => isAdmin(viewer) || item === viewer.name);
  const clients = isAdmin(viewer) ? rowsToReport(sample.clients.rows(), by, ROWS_MAX) : null;
  const keys = sample.keys.rows().filter(({ item }) => viewer.may('read', bytesOf(item)));
  return {
    users: rowsToReport(users, by, ROWS_MAX).map(({ item, ...counts }) => ({ user: item || null, ...counts })),
    clients: clients?.map(({ item, ...counts }) => ({ ...(JSON.parse(item) as TopClient), ...counts })) ?? null,
    keys: rowsToReport(keys, by, ROWS_MAX).map(({ item, ...counts }) => ({
      key64: bytesOf(item).toString('base64'),
      ...(item.length > SAMPLED_KEY_BYTES_MAX && { truncated: true }),
      ...counts,
    })),
  };
}
