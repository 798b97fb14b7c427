/**
 * Reads the generations of @fastify/session. Its `regenerate` retains the ID under which a session is stored, and
 * changes the session's generation. A cookie names both, and is valid only while its generation is the stored one.
 */

/** The property of a session that holds its generation. */
export const METADATA = '__fastifySessionMetadata';

const COOKIE_ID_PREFIX = '@fastify/session:v1.';

/** Returns the generation that a session contains, or null. The generation of a session without one is its ID. */
export function generationOf(session: object | null): string | null {
  return (session as { [METADATA]?: { generation?: string } } | null)?.[METADATA]?.generation ?? null;
}

/** Returns the session, or a copy of it, with this generation or with none. */
export function withGeneration(session: object, generation: string | null): object {
  if (generationOf(session) === generation) return session;
  return { ...session, [METADATA]: generation === null ? undefined : { generation } };
}

/**
 * Splits the ID in a cookie that @fastify/session has issued, which express-session passes on unchanged. Any other ID is
 * returned without a generation.
 */
export function parseCookieId(cookieId: string): { readonly id: string; readonly generation?: string } {
  if (typeof cookieId === 'string' && cookieId.startsWith(COOKIE_ID_PREFIX)) {
    try {
      const [id, generation] = JSON.parse(Buffer.from(cookieId.slice(COOKIE_ID_PREFIX.length), 'base64url').toString());
      if (typeof id === 'string' && typeof generation === 'string') return { id, generation };
    } catch {
      // It is an ordinary ID that has the same start.
    }
  }
  return { id: cookieId };
}
