/** The JSON form of the caller's identity and permissions, which `GET /whoami` returns. */

export interface UserDocument {
  /** The user's name, or null for the superuser. */
  readonly name: string | null;
  /** The key prefixes for which the user has each permission. The empty prefix matches all keys. */
  readonly permissions: Readonly<Record<'read' | 'write' | 'lock' | 'admin', readonly string[]>>;
  /** True if the user has more prefixes than are listed. */
  readonly truncated: boolean;
}

export interface WhoamiDocument {
  /** Null if the request had no credentials and the node requires some. */
  readonly user: UserDocument | null;
  /** False if the node has neither a secret nor users. */
  readonly acceptsLogins: boolean;
  /** Why `user` is null. */
  readonly reason?: string;
}
