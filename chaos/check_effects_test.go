package chaos

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// eventsTimeout limits the time to read the event log, which keeps a million events.
const eventsTimeout = 2 * time.Minute

// readEffects reads a node's event log, to check that no request took effect twice (I9). trimmed reports that the oldest
// events are no longer kept.
func readEffects(p *harness.FaultAPI) (effects []check.Effect, trimmed bool, err error) {
	client := &http.Client{Timeout: eventsTimeout}
	defer client.CloseIdleConnections()
	res, err := client.Get("http://" + p.Addr + "/events")
	if err != nil {
		return nil, false, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, false, fmt.Errorf("events: responded with %d", res.StatusCode)
	}
	trimmed = true
	lines := bufio.NewScanner(res.Body)
	for lines.Scan() {
		if len(lines.Bytes()) == 0 { // an empty line ends the stream
			return effects, trimmed, nil
		}
		var e struct{ Action, Request, Repository, Tag, Digest, Subject string }
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return nil, false, fmt.Errorf("events: line %d: %w", len(effects), err)
		}
		kind := check.Kind(e.Action)
		switch e.Action {
		case "ACTION_INIT_CLUSTER":
			trimmed = false
		case "ACTION_PUT_TAG":
			kind = check.TagPut
		}
		effects = append(effects, check.Effect{Request: e.Request, Kind: kind, Repo: e.Repository, Tag: e.Tag, Digest: e.Digest, Subject: e.Subject})
	}
	if err = lines.Err(); err == nil {
		err = io.ErrUnexpectedEOF
	}
	return nil, false, fmt.Errorf("events: after %d: %w", len(effects), err)
}
