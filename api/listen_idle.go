package api

import (
	"container/list"
	"net"
	"net/http"
	"sync"
	"time"
)

// minIdleTime is how long a connection must be idle before it may be closed to admit a new one. An active client sends
// its next request sooner.
const minIdleTime = 500 * time.Millisecond

// idleConns tracks the connections of a server that are waiting for their next request. It is safe for concurrent use.
type idleConns struct {
	mu sync.Mutex // guards the fields below
	// queue holds idleConn values, oldest first. elements indexes them by connection.
	queue    list.List
	elements map[net.Conn]*list.Element
	// nonEmpty is signalled when a connection is added to the empty queue.
	nonEmpty chan struct{}
}

type idleConn struct {
	conn  net.Conn
	since time.Time
}

func newIdleConns() *idleConns {
	return &idleConns{elements: map[net.Conn]*list.Element{}, nonEmpty: make(chan struct{}, 1)}
}

// track is the server's ConnState hook.
func (i *idleConns) track(c net.Conn, state http.ConnState) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if e := i.elements[c]; e != nil {
		i.queue.Remove(e)
		delete(i.elements, c)
	}
	if state != http.StateIdle {
		return
	}
	i.elements[c] = i.queue.PushBack(idleConn{c, time.Now()})
	if i.queue.Len() == 1 {
		select {
		case i.nonEmpty <- struct{}{}:
		default: // a signal is already pending
		}
	}
}

// closeOldest closes the connection that has been idle longest, if it has been idle for minIdleTime. It returns the delay
// before the next attempt, or 0 if no connection is idle.
func (i *idleConns) closeOldest() (retryAfter time.Duration) {
	i.mu.Lock()
	first := i.queue.Front()
	if first == nil {
		i.mu.Unlock()
		return 0
	}
	oldest := first.Value.(idleConn)
	if left := minIdleTime - time.Since(oldest.since); left > 0 {
		i.mu.Unlock()
		return left
	}
	i.queue.Remove(first)
	delete(i.elements, oldest.conn)
	i.mu.Unlock()
	_ = oldest.conn.Close() // net/http handles this like a disconnect by the client
	return minIdleTime
}
