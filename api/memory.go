package api

import "github.com/pontoon-registry/pontoon/api/internal/budget"

// MemoryBudget limits the memory of requests for manifests, listings and the admin API. All handlers of a node share one budget.
// The zero value has no limits.
type MemoryBudget = budget.Budget

// MemoryReservation is one request's part of a MemoryBudget.
type MemoryReservation = budget.Reservation

// NewMemoryBudget returns a budget of size bytes. A size of 0 means no limits.
func NewMemoryBudget(size int64) MemoryBudget { return budget.New(size) }
