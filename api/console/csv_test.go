package console

import (
	"context"
	"encoding/csv"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// csvColumns returns the named columns of a download, with one string for each row.
func (p testPage) csvColumns(names ...string) (rows []string) {
	p.t.Helper()
	records, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(p.body, "\ufeff"))).ReadAll()
	if err != nil || !strings.HasPrefix(p.header.Get("Content-Disposition"), "attachment") {
		p.t.Fatalf("%s is no CSV download: %v\n%s", p.url, err, p.text())
	}
	for _, record := range records[1:] {
		if record[0] == "" && slices.Contains(records[0], "note") && !slices.Contains(names, "note") {
			continue // the coverage
		}
		var cells []string
		for _, name := range names {
			for i, column := range records[0] {
				if column == name {
					cells = append(cells, record[i])
				}
			}
		}
		rows = append(rows, strings.Join(cells, "|"))
	}
	return rows
}

// exports asserts the rows of a download, which are separated by commas in want.
func (p testPage) exports(columns, want string) {
	p.t.Helper()
	if got := strings.Join(p.csvColumns(strings.Fields(columns)...), ", "); got != want {
		p.t.Errorf("%s has %q, expected %q", p.url, got, want)
	}
}

func TestNoCSVCellStartsAFormula(t *testing.T) {
	for cell, want := range map[string]string{
		"=1+1": "'=1+1", "+1": "'+1", "-1": "'-1", "@scope/name": "'@scope/name", "＝1": "'＝1", "\t=1": " '=1", "\u200b=1": " '=1",
		"a;=1": "a;'=1", `a;"=1`: `a;"'=1`, "a\r\n=1": "a  =1", "1.0-1+b2": "1.0-1+b2", "": "",
	} {
		if got := csvText(cell); got != want {
			t.Errorf("%q became %q, expected %q", cell, got, want)
		}
	}
}

func TestAFailedExportNeverLooksComplete(t *testing.T) {
	g := newHarness(t)
	for path, size := range map[string]int{"/ui/early": 10, "/ui/late": 2 * downloadBuffer} {
		g.console.get(path, func(v *visit) error {
			return v.sendCSV("test", []string{"a"}, func(row csvRow) error {
				row(strings.Repeat("x", size))
				return newConsoleError(http.StatusTooManyRequests, "frame.busy")
			})
		})
	}
	g.get("/ui/early").lacksWithStatus(http.StatusTooManyRequests, "xxx")
	res, err := g.client.Get(g.server.URL + "/ui/late")
	g.must(err)
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); err == nil || !strings.Contains(string(body), "this file is incomplete") {
		t.Errorf("got %d bytes and %v, expected a last line and an aborted response", len(body), err)
	}
}

func TestALongExportFinishesWithoutThePageSlot(t *testing.T) {
	c := newHarness(t).console
	c.get("/ui/long", func(v *visit) error {
		return v.sendCSV("test", []string{"a"}, func(row csvRow) error {
			if len(c.slots)+len(c.anonymousSlots) > 0 {
				t.Error("the download holds the slot of a page")
			}
			select {
			case <-time.After(downloadTimeout / 2):
				row("last row")
			case <-v.ctx().Done():
			}
			return v.ctx().Err()
		})
	})
	synctest.Test(t, func(t *testing.T) {
		for _, leaves := range []bool{false, true} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // as http.requesttimeout
			if leaves {
				time.AfterFunc(time.Second, cancel)
			}
			w := httptest.NewRecorder()
			c.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "https://localhost/ui/long", nil))
			cancel()
			if strings.Contains(w.Body.String(), "last row") == leaves || len(c.downloads)+len(c.anonymousDownloads) > 0 {
				t.Errorf("the client leaves: %v, got %d and %.100q", leaves, w.Code, w.Body)
			}
		}
	})
}
