/** Adds CLUS requests to the audit trail: the changes that this node accepts, and the announcements of clients. */
import * as v from 'valibot';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { ANNOUNCED_ACTIONS } from '../../protocol/announcement.ts';
import type { ClusterRequest, EpochsAnswer, TransferAnswer } from '../../protocol/cluster-facts.ts';
import type { Actor, AuditTrail } from './audit-trail.ts';

const announcementSchema = v.object({
  command: v.literal('announce'),
  // A newer client may know more actions. It must not be able to name one that only nodes log.
  action: v.fallback(v.picklist([...ANNOUNCED_ACTIONS, 'other']), 'other'),
  target: v.string(),
  source: v.optional(v.string()),
  omitted: v.optional(v.pipe(v.number(), v.safeInteger(), v.minValue(0))),
});

/** Logs an announcement. Returns false if `document` is not one. */
export function auditAnnouncement(
  trail: AuditTrail | undefined,
  actor: Actor | null | undefined,
  document: unknown,
): boolean {
  const result = v.safeParse(announcementSchema, document, { abortEarly: true });
  if (!result.success || !trail || !actor) return result.success;
  const { action, target, source, omitted = 0 } = result.output;
  // A shortened or escaped target is not the prefix itself, so its permission is unknown.
  const isPrefix = action === 'delete-prefix' && target.isWellFormed() && !/[\\…\ufffd]/.test(target);
  const lacksPermission = isPrefix && actor.user?.may('write', Buffer.from(target)) === false;
  trail.record('reported', actor, action, target, {
    ...(source && { source }),
    ...(lacksPermission && { lacksPermission }),
    reportedByClient: true,
  });
  trail.countOmitted(actor, omitted);
  return true;
}

/** Logs a request that has started a change. Queries, trials and repetitions leave no line. */
export function auditClusterRequest(
  trail: AuditTrail,
  actor: Actor,
  request: ClusterRequest,
  reply: object,
  clusterMap: ClusterMap | null,
): void {
  const recordOnce = (action: string, target: string, details = {}): void => {
    if (trail.isNewChange(actor, JSON.stringify([action, target, details]), 'isDone' in reply && reply.isDone === true))
      trail.record('admin', actor, action, target, details);
  };
  switch (request.command) {
    case 'settings': {
      const changes = Object.entries(request).filter(([name]) => name !== 'command');
      return recordOnce('change-settings', changes.map((change) => change.join('=')).join(' '));
    }
    case 'policy': {
      const { command: _, prefix, isTrial, ...change } = request;
      if (!isTrial) recordOnce('set-policy', prefix, change);
      return;
    }
    case 'remove': {
      const { command: _, incarnation: __, address, stays, ...details } = request;
      return recordOnce(stays ? 'cancel-removal' : 'remove-member', address, details);
    }
    case 'load':
      return recordOnce('load', 'cluster', { acceptsLoss: request.acceptsLoss });
    case 'raise-epochs':
      if (!request.isTrial) recordOnce('raise-epochs', 'cluster', { epoch: (reply as EpochsAnswer).epoch });
      return;
    case 'transfer': {
      const { partition, from, to } = reply as TransferAnswer;
      // The epoch distinguishes a repeated request from a later transfer between the same nodes.
      return recordOnce('transfer', `partition ${partition}`, {
        from,
        to,
        epoch: clusterMap?.partitions[partition]?.epoch,
      });
    }
    case 'reform':
      if (!request.isTrial) trail.record('admin', actor, 'recover', 'cluster');
  }
}
