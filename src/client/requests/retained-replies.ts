/**
 * Lets the replicas discard the replies to logged reads (R30). Only a later log entry of the session tells them that
 * the client has received those replies, so an idle client would otherwise occupy their memory until it closes.
 */
import { encodeExistenceCheck } from '../../protocol/atomic-codec.ts';
import { ATOM } from '../../protocol/opcode.ts';
import { Shape } from '../connection/reply-decoders.ts';
import type { RequestParts } from './dispatcher.ts';
import { Operation } from './operation.ts';

/** The size of a partition's retained replies from which it is worth a request to discard them. */
const RETAINED_BYTES_MIN = 4096;
const DELAY_MS = 1000;

const ignore = (): void => undefined;

/** Counts the reply to a logged read, and schedules a check of its key once the partition retains enough bytes. */
export function acknowledgeLater(
  { session, timers, clock, waiting }: RequestParts,
  read: Operation,
  bytes: number,
): void {
  const attachment = session.at(read.partition);
  const isScheduled = attachment.retainedBytes >= RETAINED_BYTES_MIN;
  attachment.retainedBytes += bytes;
  if (isScheduled || attachment.retainedBytes < RETAINED_BYTES_MIN) return;
  const timer = timers.after(DELAY_MS, () => {
    attachment.retainedBytes = 0;
    if (!attachment.attached) return;
    // A check gets a log entry, but needs only the permission `read`.
    const steps = encodeExistenceCheck(Buffer.from(read.key));
    const check = new Operation(ATOM, read.key, steps, clock.monotonicMs() + session.leaseMs, ignore, ignore);
    Object.assign(check, { shape: Shape.body, released: true, once: true });
    waiting.add(check);
    waiting.wake([check]);
  });
  timer.keepProcess?.(false);
}
