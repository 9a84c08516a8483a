package proxy

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"strconv"
)

// Limits of the cache of list responses, which the Stale fault replays.
const (
	maxLists = 256
	maxList  = 1 << 20 // bytes per response
)

// listCache maps a path and query to the latest response.
type listCache map[string]*list

type list struct {
	header http.Header
	body   []byte
}

func listKey(r *http.Request) string { return r.URL.Path + "?" + r.URL.Query().Encode() }

// cacheList caches a successful list response.
func (s *S3) cacheList(q *request, response *http.Response) error {
	if !slices.Contains(Lists(), q.operation) || response.StatusCode != http.StatusOK {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxList+1))
	if err != nil {
		return err
	}
	if len(body) > maxList { // forward without caching
		response.Body = struct {
			io.Reader
			io.Closer
		}{io.MultiReader(bytes.NewReader(body), response.Body), response.Body}
		return nil
	}
	response.Body.Close()
	response.Body = io.NopCloser(bytes.NewReader(body))
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.lists) >= maxLists {
		clear(s.lists)
	}
	s.lists[listKey(q.Request)] = &list{header: response.Header.Clone(), body: body}
	return nil
}

// serveStale responds with a cached list.
func (s *S3) serveStale(w http.ResponseWriter, q *request) {
	s.mu.Lock()
	l := s.lists[listKey(q.Request)]
	s.mu.Unlock()
	if l == nil { // evicted since the rule was selected
		s.forward(w, q)
		return
	}
	for name, values := range l.header {
		w.Header()[name] = values
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(l.body)))
	_, _ = w.Write(l.body)
}
