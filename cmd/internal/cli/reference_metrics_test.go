package cli

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pontoon-registry/pontoon/api/logging"
	"github.com/pontoon-registry/pontoon/api/metrics"
)

type referenceMetric struct {
	Name, Type, Help string
	Labels           []string
}

var (
	// metricDesc parses Desc.String, the only way to read a descriptor.
	metricDesc  = regexp.MustCompile(`fqName: "((?:pontoon|registry)_\w+)", help: ("(?:[^"\\]|\\.)*").* constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}`)
	metricLabel = regexp.MustCompile(`(\w+)(?:="[^"]*")?`)
	// metricLiteral finds the names of metrics in source code.
	metricLiteral = regexp.MustCompile(`(histogram\(\s*)?"((?:pontoon|registry)_\w+)"`)
)

// referenceMetrics lists the descriptors of all collectors, which include the metrics that an idle node does not expose.
// A descriptor has no type, so counters are recognized by their suffix and histograms by their declaration.
func referenceMetrics(t *testing.T) any {
	descs := make(chan *prometheus.Desc)
	registry := allCollectors(t)
	go func() {
		defer close(descs)
		registry.Describe(descs)
	}()
	metrics := map[string]*referenceMetric{}
	for desc := range descs {
		found := metricDesc.FindStringSubmatch(desc.String())
		if found == nil {
			continue
		}
		m := &referenceMetric{Name: found[1], Type: "gauge"}
		if m.Help, _ = strconv.Unquote(found[2]); m.Help == "" {
			t.Errorf("%s has no help text", m.Name)
		}
		if strings.HasSuffix(m.Name, "_total") {
			m.Type = "counter"
		}
		for _, label := range metricLabel.FindAllStringSubmatch(found[3]+","+found[4], -1) {
			m.Labels = append(m.Labels, label[1])
		}
		metrics[m.Name] = m
	}
	for _, literal := range metricLiteral.FindAllStringSubmatch(apiSource(t), -1) {
		if m := metrics[literal[2]]; m == nil {
			t.Errorf("%s is missing: register its collector in allCollectors", literal[2])
		} else if literal[1] != "" {
			m.Type = "histogram"
		}
	}
	return slices.SortedFunc(maps.Values(metrics), func(a, b *referenceMetric) int { return strings.Compare(a.Name, b.Name) })
}

// allCollectors calls every Watch method of metrics.Registry. The sources are empty, so the result must not be scraped.
func allCollectors(t *testing.T) prometheus.Collector {
	t.Helper()
	m := metrics.New()
	m.ScanCounter()
	queue := logging.OpenQueue(io.Discard)
	defer queue.Close()
	log, err := logging.New(queue, logging.Config{})
	if err != nil {
		t.Fatal(err)
	}
	special := map[string]any{"WatchLog": log, "WatchIssuers": func() map[string]error { return map[string]error{"issuer": nil} }}
	for method, watch := range reflect.ValueOf(m).Methods() {
		if !strings.HasPrefix(method.Name, "Watch") {
			continue
		}
		var args []reflect.Value
		for in := range watch.Type().Ins() {
			args = append(args, reflect.Zero(in))
		}
		if arg, ok := special[method.Name]; ok {
			args[0] = reflect.ValueOf(arg)
		}
		if err := watch.Call(args)[0]; !err.IsNil() {
			t.Fatalf("%s: %v", method.Name, err)
		}
	}
	return m.Registerer().(prometheus.Collector)
}

// apiSource returns the code of package metrics, which declares all metrics.
func apiSource(t *testing.T) string {
	t.Helper()
	files, _ := filepath.Glob("../../../api/metrics/*.go") // the pattern is valid
	var all strings.Builder
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}
