/** Gives the views the logged-in user and the API that sends requests as that user. */
import { type Context, createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { UserDocument } from '../../documents/status-json.ts';
import type { Api } from './api.ts';

export type Right = keyof UserDocument['permissions'];

export interface Session {
  readonly api: Api;
  readonly user: UserDocument;
}

export const SessionContext: Context<Session | null> = createContext<Session | null>(null);

export function useSession(): Session {
  return useContext(SessionContext) as Session;
}

/**
 * Returns false if the user certainly lacks a permission for a key or prefix, so that a view can hide a control. The
 * node checks every request regardless.
 */
export function may({ permissions, truncated }: UserDocument, right: Right, key: string): boolean {
  return truncated || permissions[right].some((prefix) => key.startsWith(prefix));
}
