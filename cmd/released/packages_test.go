package main

import (
	"go/types"
	"strings"
	"testing"
)

func TestANewImportablePackageNeedsAReason(t *testing.T) {
	latest := &source{public: map[string]*types.Package{module + "api": nil}}
	current := &source{public: map[string]*types.Package{module + "api": nil, module + "api/new": nil}}
	if err := checkNewPackages(latest, current, nil); err == nil || !strings.Contains(err.Error(), "api/new") {
		t.Errorf("without a reason: got %v, want an error that names api/new", err)
	}
	if err := checkNewPackages(latest, current, map[string]string{"api/new": "for clients"}); err != nil {
		t.Errorf("with a reason: %v", err)
	}
}
