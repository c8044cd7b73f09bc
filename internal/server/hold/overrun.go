package hold

import (
	"encoding/json"
	"os"
	"time"
)

// releaseTime is how long the release of a hold that has reached its limit may take.
const releaseTime = 250 * time.Millisecond

// Overrun is a pause that has lasted longer than its limit, because the kernel cannot interrupt a
// freeze or a suspend.
type Overrun struct {
	Ended  time.Time     `json:"ended"`
	Length time.Duration `json:"length"`
	Limit  time.Duration `json:"limit"`
}

// noteEnd records a pause that has overrun. It uses a file, because the agent has had its reply at the limit.
func (r records) noteEnd(q request, length time.Duration) {
	if q.Mode == Pause && length > q.Limit+releaseTime {
		encoded, _ := json.Marshal(Overrun{time.Now(), length, q.Limit}) // plain structs always encode
		if os.WriteFile(r.overrun+".new", encoded, 0o600) == nil {
			_ = os.Rename(r.overrun+".new", r.overrun) // only the warning would be lost
		}
	}
}

// LastOverrun returns the last pause since the boot that has overrun, or the zero value.
func (h *Holder) LastOverrun() (o Overrun) {
	if encoded, err := os.ReadFile(h.records.overrun); err != nil || json.Unmarshal(encoded, &o) != nil {
		return Overrun{}
	}
	return o
}
