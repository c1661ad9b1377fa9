// Package place holds the former names of package placement while its importers move.
package place

import "ursula/control/placement"

type (
	Bill         = placement.Bill
	Certificate  = placement.Certificate
	Cold         = placement.Cold
	Damage       = placement.Damage
	Group        = placement.Group
	GroupStatus  = placement.GroupStatus
	Health       = placement.Health
	Kind         = placement.Kind
	Led          = placement.Led
	Limits       = placement.Limits
	Load         = placement.Load
	Log          = placement.Log
	Member       = placement.Member
	MemberStatus = placement.MemberStatus
	Move         = placement.Move
	Mover        = placement.Mover
	Replica      = placement.Replica
	Report       = placement.Report
	Slots        = placement.Slots
	Status       = placement.Status
	StoreState   = placement.StoreState
	Stored       = placement.Stored
	View         = placement.View
	Volume       = placement.Volume
)

const (
	StoreOK         = placement.StoreOK
	StoreVerified   = placement.StoreVerified
	StoreFailing    = placement.StoreFailing
	StoreRecovering = placement.StoreRecovering
	AddLearner      = placement.AddLearner
	Promote         = placement.Promote
	Remove          = placement.Remove
	Transfer        = placement.Transfer
)

var (
	ErrReport     = placement.ErrReport
	DefaultLimits = placement.DefaultLimits
	DecodeReport  = placement.DecodeReport
	NewReport     = placement.NewReport
	Summarize     = placement.Summarize
	Assemble      = placement.Assemble
)
