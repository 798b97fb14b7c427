/**
 * Reports the client's actions to the audit trail. An announcement goes to the next node that replies, so it avoids a
 * dead node and leaves before its action ends. It has no reply, timer or retry, so nothing ever waits for it.
 */
import { type AnnouncedAction, type Announcement, shortenForAudit } from '../../protocol/announcement.ts';
import { CLUS } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { PUSH_MESSAGE_ID } from '../connection/pending.ts';
import type { Key } from '../input/key-buffer.ts';

const UNSENT_MAX = 1000;

export class Announcements {
  readonly unsent: Announcement[] = [];

  /** Announces an action. Call it before one of the action's requests. */
  add(action: AnnouncedAction, target: Key, source?: string): void {
    const last = this.unsent[UNSENT_MAX - 1];
    const origin = source === undefined ? {} : { source: shortenForAudit(source) };
    if (last === undefined)
      this.unsent.push({ command: 'announce', action, target: shortenForAudit(target), ...origin });
    else last.omitted = (last.omitted ?? 0) + 1;
  }

  /** Sends the announcements on a link that is up. */
  send(link: NodeLink): void {
    for (const announcement of this.unsent.splice(0))
      link.frames.write(CLUS, PUSH_MESSAGE_ID, Buffer.from(JSON.stringify(announcement)));
  }
}
