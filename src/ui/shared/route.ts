/**
 * Keeps the current view in the URL's fragment, as in `#/keys?prefix=app/`. The page's own path never changes, so its
 * relative URLs work under any sub-path of a proxy.
 *
 * A browser does not send the fragment, so the node needs no list of views.
 */
import { useEffect, useState } from 'preact/hooks';
import { parseQuery, type Query, withQuery } from './query.ts';

export interface Route {
  /** The path without its leading slash, such as `locks/graph`. */
  readonly path: string;
  readonly query: ReadonlyMap<string, string>;
}

/** Returns the `href` of a view. */
export function linkTo(path: string, query?: Query): string {
  return withQuery(`#/${path}`, query);
}

/** Opens a view. With `replace`, no history entry is added, which suits a search field. */
export function navigate(href: string, { replace = false }: { readonly replace?: boolean } = {}): void {
  if (replace) location.replace(href);
  else location.assign(href);
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const onChange = (): void => setHash(location.hash);
    onChange();
    addEventListener('hashchange', onChange);
    return () => removeEventListener('hashchange', onChange);
  }, []);
  return parseQuery(hash.replace(/^#\/?/, '') || 'cluster');
}
