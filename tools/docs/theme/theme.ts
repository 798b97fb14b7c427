/** Adapts the default theme of VitePress to a site that learns its own address only in the browser. */
import { inBrowser, type Router, type Theme } from 'vitepress';
import DefaultTheme from 'vitepress/theme-without-fonts';
import { onMounted } from 'vue';
import './site.css';

declare global {
  /** The path of the site's root URL, which each page sets before it loads the scripts. */
  var siteBase: string;
}

/** Lets the browser load each page, because a script may not change the path of a file:// URL. */
function navigateByLoading(router: Router): void {
  router.onBeforeRouteChange = (href) => {
    // The router's first route is the page that is already open.
    if (router.route.component === null) return true;
    location.assign(href.replace(/\/(?=#|$)/, '/index.html'));
    return false;
  };
}

export const theme: Theme = {
  extends: DefaultTheme,
  enhanceApp({ router, siteData }) {
    if (!inBrowser) return;
    siteData.value = { ...siteData.value, base: siteBase };
    navigateByLoading(router);
  },
  setup() {
    onMounted(() => {
      requestAnimationFrame(() => {
        const entry = document.querySelector<HTMLElement>('.VPSidebarItem.is-active');
        const top = entry?.getBoundingClientRect().top ?? 0;
        if (top > innerHeight * 0.8) entry?.closest('.VPSidebar')?.scrollBy(0, top - innerHeight / 2);
      });
    });
  },
};
