// route.js keeps what the page shows in the URL's fragment, such as #/host/NAME?q=web&links=-rtt.

// href returns the address of a view.
export const href = (...path) => '#/' + path.map(part => encodeURIComponent(part)).join('/');

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

// route returns the current view, its arguments and its parameters. words are those of the search, in lower case.
export function route() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/);
  const [view, ...args] = path.split('/').map(decode);
  const params = new URLSearchParams(query);
  return { path, view, args, params, words: (params.get('q') ?? '').toLowerCase().split(/\s+/).filter(Boolean) };
}

// setParam changes a parameter without an entry in the history; '' removes it. All tables return to their first page unless name is a page.
export function setParam(name, value) {
  const { path, params } = route();
  if (!name.endsWith('.page')) {
    [...params.keys()].filter(key => key.endsWith('.page')).forEach(key => params.delete(key));
  }
  if (value === '') params.delete(name);
  else params.set(name, value);
  const query = String(params);
  history.replaceState(null, '', `#/${path}${query && '?'}${query}`);
}
