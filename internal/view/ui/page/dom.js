// dom.js changes the document to match a tree of plain objects. It keeps the nodes that stay, and with them the focus and the selection.

const svg = 'http://www.w3.org/2000/svg';
const keys = new WeakMap();

// h describes an element. The attribute "key" identifies it among its siblings. Children that are null, undefined, false or '' are left out.
export function h(tag, attributes, ...children) {
  const { key, ...rest } = attributes ?? {};
  return { tag, key, attributes: rest, children };
}

// visible escapes the characters with which a name could hide or reorder the text around it.
export function visible(text) {
  return String(text).replace(/[\p{Cc}\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu, c =>
    c === '\n' ? ' ' : '\\u' + c.codePointAt(0).toString(16).padStart(4, '0'));
}

const present = value => value != null && value !== false;

// patch makes children the content of parent.
export function patch(parent, ...children) {
  const stale = new Set(parent.childNodes);
  const old = new Map([...stale].map(node => [keys.get(node), node]));
  const nodes = [];
  children.flat(Infinity).forEach((child, position) => {
    if (!present(child) || child === '') return;
    const key = `${child.tag} ${child.key === undefined ? position : '=' + child.key}`;
    const node = old.get(key) ?? create(parent, child.tag);
    old.delete(key); // a second child with this key gets a node of its own
    stale.delete(node);
    keys.set(node, key);
    update(node, child);
    nodes.push(node);
  });
  stale.forEach(node => node.remove());
  arrange(parent, nodes);
}

function create(parent, tag) {
  if (!tag) return document.createTextNode('');
  return document.createElementNS(tag === 'svg' ? svg : parent.namespaceURI, tag);
}

function update(node, child) {
  if (!child.tag) {
    const text = visible(child);
    if (node.data !== text) node.data = text;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (!present(child.attributes[name])) node.removeAttribute(name);
  }
  for (const [name, value] of Object.entries(child.attributes)) {
    if (present(value) && node.getAttribute(name) !== String(value)) node.setAttribute(name, value);
  }
  patch(node, child.children);
}

// arrange puts nodes in order. A node that is moved loses the focus and the selection, so the others move around it.
function arrange(parent, nodes) {
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node !== next && node.parentNode === parent && inUse(node)) {
      while (node.previousSibling !== next) node.previousSibling.remove();
      next.remove();
      next = node;
    }
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

const inUse = node => node.contains(document.activeElement) || node.contains(getSelection().anchorNode);
