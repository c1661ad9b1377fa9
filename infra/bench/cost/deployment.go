package cost

import "math"

// zones is the number of availability zones. Each has the same number of nodes.
const zones = 3

// Cluster is a deployment of terraform/examples/production.
type Cluster struct {
	Nodes    int
	Type     string // instance type
	Internal bool   // whether it has an internal load balancer
}

// clusterFor returns the smallest cluster of c7gd instances that has the cores.
func clusterFor(cores float64) Cluster {
	for i, size := range []string{"medium", "large", "xlarge"} {
		if cores <= zones*math.Exp2(float64(i)) {
			return Cluster{Nodes: zones, Type: "c7gd." + size}
		}
	}
	return Cluster{Nodes: zones * int(math.Ceil(cores/(zones*8))), Type: "c7gd.2xlarge"}
}

// The functions below count what the outputs monthly_price of the Terraform modules count.
// TestProduction in integration/terraform compares their results, in the manual, with those
// outputs.
const (
	secretPoll    = 4  // seconds between two reads of a secret
	serverMetrics = 20 // metrics of each node, and of all edges together
	nodeAlarms    = 20 // alarms per node
)

// Fixed returns the monthly price of an idle cluster without S3. Each load balancer has one
// capacity unit.
func (p Prices) Fixed(c Cluster) float64 {
	node := p.Hours*(p.InstanceHour[c.Type]+p.AddressHour) + 10*p.DiskGBMonth + 2*p.Every(secretPoll, p.SecretCall) +
		(serverMetrics+5)*p.MetricMonth + nodeAlarms*p.AlarmMonth // 5 for disk and conditions
	shared := p.Hours*(p.BalancerHour+p.BalancerUnitHour+zones*p.AddressHour) + 3*p.SecretMonth + 3*p.AlarmMonth + p.DashboardMonth
	if c.Internal {
		shared += p.InternalBalancer()
	}
	return float64(c.Nodes)*node + shared
}

// InternalBalancer returns the monthly price of the internal load balancer, with one capacity unit
// and its alarms.
func (p Prices) InternalBalancer() float64 {
	return p.Hours*(p.BalancerHour+p.BalancerUnitHour) + 2*p.AlarmMonth
}

// Edges returns the monthly price of n edges of the default size.
func (p Prices) Edges(n int) float64 {
	edge := p.Hours*(p.AddressHour+p.FargateVCPUHour/2+2*p.FargateGBHour) + 3*p.Every(secretPoll, p.SecretCall)
	return float64(n)*edge + p.SecretMonth + serverMetrics*p.MetricMonth + 4*p.AlarmMonth
}

// Every returns the monthly price of a request that is repeated at an interval.
func (p Prices) Every(seconds, price float64) float64 { return p.Seconds() / seconds * price }

// Seconds returns the length of a month.
func (p Prices) Seconds() float64 { return p.Hours * 3600 }
