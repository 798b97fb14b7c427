/** Gives the views the logged-in user, that user's unsaved forms, and the API that sends requests as that user. */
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

/**
 * The contents of unsaved forms, which survive a change of view and a new login. While any draft exists, the browser asks
 * for confirmation before it closes or reloads the page.
 */
const drafts = new Map<string, unknown>();

export interface DraftSlot<T> {
  get(): T | undefined;
  set(draft: T): void;
  drop(): void;
}

/** Returns the current user's slot for the form that `form` identifies. */
export function useDraftSlot<T>(form: string): DraftSlot<T> {
  const id = JSON.stringify([useSession().user.name, form]);
  return {
    get: () => drafts.get(id) as T | undefined,
    set(draft: T): void {
      drafts.set(id, draft);
      addEventListener('beforeunload', onBeforeUnload);
    },
    drop(): void {
      drafts.delete(id);
      if (drafts.size === 0) removeEventListener('beforeunload', onBeforeUnload);
    },
  };
}

export function hasDrafts(): boolean {
  return drafts.size > 0;
}

/** Drops the drafts of all users. */
export function dropDrafts(): void {
  drafts.clear();
  removeEventListener('beforeunload', onBeforeUnload);
}

function onBeforeUnload(event: BeforeUnloadEvent): void {
  event.preventDefault();
}
