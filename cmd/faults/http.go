//go:build faults

package faults

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"time"
)

// handler returns the control API, which the package comment describes.
func (f *Faults) handler() http.Handler {
	m := http.NewServeMux()
	m.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, f.state()) })
	m.HandleFunc("PUT /{$}", put(f, func(s settings) settings { return s }))
	m.HandleFunc("PUT /dial", put(f, func(d map[string]string) settings { return settings{Dial: d} }))
	m.HandleFunc("PUT /clock", put(f, func(c clockSetting) settings { return settings{Clock: &c} }))
	m.HandleFunc("PUT /space", put(f, func(s spaceSetting) settings { return settings{Space: &s} }))
	m.HandleFunc("PUT /disk", put(f, func(d map[string]diskSetting) settings { return settings{Disk: &d} }))
	m.HandleFunc("GET /events", f.events)
	m.HandleFunc("POST /rules", f.addRule)
	m.HandleFunc("DELETE /rules", func(w http.ResponseWriter, _ *http.Request) { f.rules.clear(); writeJSON(w, f.state()) })
	m.HandleFunc("GET /rules/{id}", ruleHandler(f.rules.get))
	m.HandleFunc("DELETE /rules/{id}", ruleHandler(f.rules.remove))
	return m
}

// state returns the response to GET /.
func (f *Faults) state() any {
	all, points := f.rules.list()
	f.mu.Lock()
	defer f.mu.Unlock()
	return struct {
		Dial   map[string]string      `json:"dial"`
		Clock  duration               `json:"clock"`
		Free   *int64                 `json:"space"`
		Disk   map[string]diskSetting `json:"disk"`
		Rules  []rule                 `json:"rules"`
		Points map[string]int         `json:"points"`
		Now    time.Time              `json:"now"`
	}{maps.Clone(f.routes), duration(f.offset), f.free, f.diskSettings(), all, points, time.Now().Add(f.offset)}
}

// put returns a handler that decodes the body, converts it with as, and applies the settings.
func put[T any](f *Faults, as func(T) settings) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var into T
		if !readJSON(w, r, &into) {
			return
		}
		if err := f.set(as(into)); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		writeJSON(w, f.state())
	}
}

func (f *Faults) addRule(w http.ResponseWriter, r *http.Request) {
	var add rule
	if !readJSON(w, r, &add) {
		return
	}
	id, err := f.rules.add(add)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	writeJSON(w, map[string]int{"id": id})
}

func ruleHandler(lookup func(int) (rule, bool)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		id, err := strconv.Atoi(r.PathValue("id"))
		if err != nil {
			http.Error(w, "the id of a rule is a number", http.StatusBadRequest)
			return
		}
		found, ok := lookup(id)
		if !ok {
			http.Error(w, fmt.Sprintf("there is no rule %d", id), http.StatusNotFound)
			return
		}
		writeJSON(w, found)
	}
}

func readJSON(w http.ResponseWriter, r *http.Request, into any) bool {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
	if err == nil {
		err = decodeStrict(body, into)
	}
	if err != nil {
		http.Error(w, "read the body: "+err.Error(), http.StatusBadRequest)
	}
	return err == nil
}

func writeJSON(w http.ResponseWriter, body any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // the client may have disconnected
}
