package archiver

import (
	"math"
	"slices"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// monthlyCost estimates 30 days of traffic for full, incompressible disks, without the upload of
// changed data. If no group has a schedule, it assumes a common one for all.
func (a *Archiver) monthlyCost(s *settings) *adminv1.ArchiveCost {
	const (
		days  = 30
		month = float64(days * timeline.Day)
		// The requests of one task that do not depend on the amount of data.
		perUpkeep, perUpload, perVerification = 45, 30, 30
		// The daily requests for the pack table of each point that is kept.
		perPoint = 4
		// The disk data for which a renewal or a verification sends one request.
		renewedPerRequest, verifiedPerRequest = 7 << 20, 1 << 20
		blockMapShare                         = 0.005
	)
	schedules, err := a.o.Schedules()
	if err != nil {
		return nil // Health reports the policies.
	}
	out, groups := &adminv1.ArchiveCost{}, a.o.Cluster.Catalog().Groups()
	if !slices.ContainsFunc(groups, func(g catalog.Group) bool { return schedules(&g).Every != 0 }) {
		assumed := policy.Archive{At: "latest", Every: timeline.Day, Keep: 90 * timeline.Day}
		out.AssumedSchedule, schedules = assumed.String(), func(*catalog.Group) policy.Archive { return assumed }
	}
	requests, downloaded := float64(days*perUpkeep), 0.0
	for _, g := range groups {
		schedule, size := limited(schedules(&g), s), 0.0
		if schedule.Every == 0 {
			continue
		}
		for _, d := range g.Disks {
			size += float64(d.Size)
		}
		uploads, points := month/float64(schedule.Every), float64(schedule.Keep/schedule.Every)
		renewals := uploads / math.Ceil(float64(generation(schedule.Keep))/float64(schedule.Every))
		for _, t := range schedule.Tiers() {
			renewals = min(uploads, renewals+month/float64(t.Every))
			points += float64(max(0, min(t.Keep, s.MaxKeep)-schedule.Keep) / t.Every)
		}
		requests += uploads*perUpload + days*points*perPoint + renewals*size/renewedPerRequest
		downloaded += renewals * size * blockMapShare
		if out.DiskBytes += uint64(size); s.VerifyEvery != 0 {
			verified := size * (1 + 1.0/olderShare) * month / float64(s.VerifyEvery)
			requests, downloaded = requests+days*perVerification+verified/verifiedPerRequest, downloaded+verified
		}
	}
	out.Requests, out.DownloadedBytes = uint64(requests), uint64(downloaded)
	return out
}
