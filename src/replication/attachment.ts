/**
 * An object view of an attachment, which is a client session's registration with one partition (R22). The data itself
 * is stored in typed arrays (attachments.ts), and these views are created on demand for code that is not on a hot path.
 */

/** The accessors of the table that stores the attachment's fields. */
interface AttachmentFields {
  epoch(slot: number): number;
  operation(slot: number): number;
  session(slot: number): string;
  name(slot: number): string;
  leaseMs(slot: number): number;
}

export class Attachment {
  /** The attachment's index in its partition, a small stable integer that other tables use as a key. */
  readonly slot: number;
  readonly #fields: AttachmentFields;

  constructor(fields: AttachmentFields, slot: number) {
    this.#fields = fields;
    this.slot = slot;
  }

  /** The epoch of the log entry that attached the session. Together with `operation` it identifies the attachment. */
  get epoch(): number {
    return this.#fields.epoch(this.slot);
  }

  get operation(): number {
    return this.#fields.operation(this.slot);
  }

  /** The session ID in lower-case hex. */
  get session(): string {
    return this.#fields.session(this.slot);
  }

  /** The session's display name, which identifies the client's host and process. */
  get name(): string {
    return this.#fields.name(this.slot);
  }

  /** The longest lease that the session has requested when attaching. */
  get leaseMs(): number {
    return this.#fields.leaseMs(this.slot);
  }
}
