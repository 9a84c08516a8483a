package server

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"testing"
)

// The registry only connects components. State and logic belong in a type that lists its own dependencies, such as statusService.
func TestTheRegistryStaysSmall(t *testing.T) {
	const maxFields, maxMethods = 30, 90
	fields, methods := len(reflect.VisibleFields(reflect.TypeFor[registry]())), 0
	method := regexp.MustCompile(`(?m)^func \((\w+ )?\*?registry\)`)
	names, err := filepath.Glob("*.go")
	must(t, err)
	for _, name := range names {
		source, err := os.ReadFile(name)
		must(t, err)
		methods += len(method.FindAll(source, -1))
	}
	if fields > maxFields || methods > maxMethods || methods == 0 {
		t.Errorf("registry has %d fields and %d methods, want at most %d and %d: move some to a component", fields, methods, maxFields, maxMethods)
	}
}
