/**
 * Retains the contents of unsaved forms in memory, so that they survive a change of view and a new login. While any draft
 * exists, the browser asks for confirmation before it closes or reloads the page.
 */
import { useSession } from './session.ts';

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

/** Drops the drafts of all users. */
export function dropDrafts(): void {
  drafts.clear();
  removeEventListener('beforeunload', onBeforeUnload);
}

function onBeforeUnload(event: BeforeUnloadEvent): void {
  event.preventDefault();
}
