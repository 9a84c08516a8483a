package api

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// StoreFigures is what a scrape shows of the store of layers as this node meets it.
type StoreFigures struct {
	// Refusing: it answers, and refuses everybody: keys, permissions, a quota. Other: it is not the one that the cluster's layers are in.
	Refusing, Other bool
}

// WatchStore makes every scrape ask source. Call it once.
func (m *Metrics) WatchStore(source func() StoreFigures) error {
	figures := func(f StoreFigures) []figure {
		return []figure{
			{"pontoon_storage_refusing", "1 while the object store responds but rejects reads or writes of layers; `pontoon status` shows why.", truth(f.Refusing), prometheus.GaugeValue},
			{"pontoon_storage_other", "1 while this node is configured with a different store than the one that holds the cluster's layers.", truth(f.Other), prometheus.GaugeValue},
		}
	}
	return m.registry.Register(&figureCollector{
		figures: func(time.Time) []figure { return figures(source()) },
		all:     figures(StoreFigures{}),
		descs:   map[string]*prometheus.Desc{},
	})
}

// knownDriver answers the name that distribution's dashboards have for a driver.
func knownDriver(driver string) string {
	switch driver {
	case "s3":
		return "s3aws"
	case "fs":
		return "filesystem"
	case "mem":
		return "inmemory"
	}
	return driver
}

// knownAction answers the name that distribution's dashboards have for an action: that of the method of its storage drivers which
// does the same. What they have no method for has its name in that spelling.
func knownAction(action string) string {
	switch action {
	case "open":
		return "Reader"
	case "read":
		return "GetContent"
	case "write":
		return "PutContent"
	case "finish": // an upload becomes a layer
		return "Move"
	case "presign":
		return "RedirectURL"
	case "listmultiparts":
		return "ListMultiparts"
	case other:
		return other
	}
	return strings.ToUpper(action[:1]) + action[1:]
}
