/** Takes the place of MiniSearch in the search box of VitePress, whose options cannot rank whole pages. */
import MiniSearch, { type SearchResult } from 'minisearch';
import { search } from '../search/ranking.ts';
import { INDEX_OPTIONS } from '../search/terms.ts';

const addressOf = (id: string): string => siteBase + id.slice(1).replace(/^#/, 'index.html#');

function loadJSON(json: string): { search(query: string): SearchResult[] } {
  const index = MiniSearch.loadJSON(json, INDEX_OPTIONS);
  return {
    search: (query) => search(index, query).map((result) => ({ ...result, id: addressOf(result.id) })),
  };
}

const engine: { loadJSON: typeof loadJSON } = { loadJSON };
export default engine;
