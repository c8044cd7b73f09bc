package admin

import (
	"fmt"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/timeline"
)

// ParsePoint reads a recovery point as timeline.ParsePoint does.
func ParsePoint(s string) (*adminv1.PointSpec, error) {
	p, err := timeline.ParsePoint(s)
	if err != nil {
		return nil, err
	}
	switch {
	case !p.Position.IsZero():
		return &adminv1.PointSpec{At: &adminv1.PointSpec_Position{Position: &adminv1.Position{Epoch: uint64(p.Position.Epoch), Lsn: uint64(p.Position.LSN)}}}, nil
	case p.LSN != 0:
		return &adminv1.PointSpec{At: &adminv1.PointSpec_Lsn{Lsn: uint64(p.LSN)}}, nil
	case p.Bookmark != "":
		return &adminv1.PointSpec{At: &adminv1.PointSpec_Bookmark{Bookmark: p.Bookmark}}, nil
	case p.App:
		return &adminv1.PointSpec{At: &adminv1.PointSpec_LatestApp{LatestApp: true}}, nil
	case !p.Time.IsZero():
		return &adminv1.PointSpec{At: &adminv1.PointSpec_Time{Time: timestamppb.New(p.Time)}}, nil
	case p.Clean: // An older node refuses the bookmark. Without it, that node would open the latest point.
		return &adminv1.PointSpec{LatestClean: true, At: &adminv1.PointSpec_Bookmark{Bookmark: "latest-clean (unknown to older nodes)"}}, nil
	case p.Crash:
		return &adminv1.PointSpec{At: &adminv1.PointSpec_LatestCrash{LatestCrash: true}}, nil
	}
	return &adminv1.PointSpec{At: &adminv1.PointSpec_Latest{Latest: true}}, nil
}

// ToPoint reads the point of a request. None is the latest one; a point of which
// the value is missing is refused, or it would be the latest one, too.
func ToPoint(p *adminv1.PointSpec) (out timeline.PointSpec, err error) {
	if p.GetLatestClean() {
		return timeline.PointSpec{Clean: true}, nil
	}
	switch at := p.GetAt().(type) {
	case *adminv1.PointSpec_Time:
		out.Time = at.Time.AsTime()
	case *adminv1.PointSpec_Lsn:
		out.LSN = redoubt.LSN(at.Lsn)
	case *adminv1.PointSpec_Position:
		out.Position = ToPosition(at.Position)
	case *adminv1.PointSpec_Bookmark:
		out.Bookmark = at.Bookmark
	case *adminv1.PointSpec_LatestApp:
		out.App = true
	case *adminv1.PointSpec_LatestCrash:
		return timeline.PointSpec{Crash: true}, nil
	default:
		return timeline.PointSpec{}, nil
	}
	if out == (timeline.PointSpec{}) {
		err = &redoubt.Error{Op: "parse the recovery point", Err: fmt.Errorf("the value that selects the recovery point is empty or zero: %w", redoubt.ErrInvalid), Hint: "LSNs start at 1; omit the recovery point to use the latest one"}
	}
	return out, err
}

// FormatPoint writes p so that ParsePoint reads it; a point without its value
// becomes nothing that ParsePoint takes.
func FormatPoint(p *adminv1.PointSpec) string {
	at, err := ToPoint(p)
	if err != nil {
		return "lsn:0"
	}
	return at.String()
}
