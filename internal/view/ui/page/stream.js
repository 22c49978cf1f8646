// stream.js follows a stream of the daemon. It stops while the tab is hidden, because hosts measure only while somebody looks.

const retryDelay = 500; // milliseconds

// follow calls onUpdate(update, first) for each update, and onState with 'live', 'paused', 'away' or 'refused'. The first update of a
// connection replaces all earlier ones. It returns a function that ends the stream.
export function follow(address, onUpdate, onState) {
  let source, timer;
  function close() {
    clearTimeout(timer);
    source?.close();
  }
  function connect() {
    close();
    if (document.hidden) return onState('paused');
    let first = true;
    source = new EventSource(address);
    source.onmessage = event => {
      onUpdate(JSON.parse(event.data), first);
      if (first) onState('live');
      first = false;
    };
    source.onerror = () => {
      const refused = source.readyState === EventSource.CLOSED; // by an HTTP status
      source.close();
      onState(refused ? 'refused' : 'away');
      timer = setTimeout(connect, refused ? 4 * retryDelay : retryDelay);
    };
  }
  document.addEventListener('visibilitychange', connect);
  connect();
  return () => {
    document.removeEventListener('visibilitychange', connect);
    close();
  };
}
