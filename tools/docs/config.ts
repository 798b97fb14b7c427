/** The configuration of VitePress. */
import { fileURLToPath } from 'node:url';
import type { DefaultTheme, UserConfig } from 'vitepress';
import { MARKDOWN } from './markdown.ts';
import { makePortable } from './portable.ts';
import { searchOptionsOf } from './search/indexing.ts';

const SEARCH_ENGINE = fileURLToPath(new URL('theme/search-engine.ts', import.meta.url));

/** Adapts the browser's build to `makePortable`, and connects the search box to the site's ranking. */
const browserBuild = {
  name: 'browser-build',
  enforce: 'pre' as const,
  config: (_: unknown, { isSsrBuild }: { isSsrBuild?: boolean }) =>
    isSsrBuild
      ? null
      : {
          define: { 'import.meta.env.BASE_URL': 'globalThis.siteBase' },
          build: {
            modulePreload: false,
            chunkSizeWarningLimit: 5000,
            rollupOptions: { output: { format: 'system' as const } },
          },
        },
  resolveId: (id: string, importer = '') =>
    id === 'minisearch' && importer.includes('VPLocalSearchBox') ? SEARCH_ENGINE : null,
};

/** Returns the configuration for a menu and the Markdown of the manual's index. */
export function configOf(sidebar: DefaultTheme.SidebarItem[], index: string): UserConfig<DefaultTheme.Config> {
  return {
    title: 'keyval',
    description: 'A distributed lock manager and in-memory key store for Node.js',
    // Without an icon, browsers request /favicon.ico.
    head: [['link', { rel: 'icon', href: 'data:,' }]],
    metaChunk: true,
    router: { prefetchLinks: false },
    // `findBrokenLinks` checks the anchors too.
    ignoreDeadLinks: true,
    markdown: MARKDOWN,
    themeConfig: { sidebar, outline: [2, 3], search: { provider: 'local', options: searchOptionsOf(index) } },
    // Images are copied instead of bundled, so that their addresses stay relative.
    vue: { template: { transformAssetUrls: { tags: { img: [] } } } },
    // Vite's default target includes Safari 14, for which esbuild cannot transform destructuring.
    vite: { plugins: [browserBuild], build: { target: 'es2020' } },
    transformHtml: (html, _, { page }) => makePortable(html, page),
  };
}
