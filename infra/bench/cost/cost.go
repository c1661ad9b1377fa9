// Package cost computes what a month of the production example costs on AWS, from the list prices
// in terraform/modules/prices.json and the measurements in traffic.json. Its tests keep the prices
// in the manual current, and `make docs` rewrites them. docs/reference/sizing.md states the
// assumptions. The package starts no server.
//
// To update the measurements, replace traffic.json with the one that `make bench PARTS=traffic`
// writes, and check coreFactor.
package cost

import (
	"encoding/json"
	"fmt"
	"os"

	"ursula/infra/bench/traffic"
)

// Prices are list prices in US dollars.
type Prices struct {
	Date  string  `json:"date"`
	Hours float64 `json:"hours"` // hours in a month

	InstanceHour map[string]float64 `json:"instance_hour"`
	DiskGBMonth  float64            `json:"disk_gb_month"`
	AddressHour  float64            `json:"address_hour"`

	FargateVCPUHour float64 `json:"fargate_vcpu_hour"`
	FargateGBHour   float64 `json:"fargate_gb_hour"`
	LambdaRequest   float64 `json:"lambda_request"`
	LambdaGBSecond  float64 `json:"lambda_gb_second"`

	BalancerHour     float64 `json:"load_balancer_hour"`
	BalancerUnitHour float64 `json:"load_balancer_unit_hour"`
	InternetGB       float64 `json:"internet_gb"`
	// RegionalGB is for traffic between zones or through a public address, both sides together.
	RegionalGB float64 `json:"regional_gb"`
	NATGB      float64 `json:"nat_gb"`

	TransitGatewayHour  float64 `json:"transit_gateway_hour"` // for each attachment
	TransitGatewayGB    float64 `json:"transit_gateway_gb"`
	EndpointHour        float64 `json:"endpoint_hour"` // a PrivateLink endpoint in one zone
	EndpointGB          float64 `json:"endpoint_gb"`
	NetworkBalancerHour float64 `json:"network_load_balancer_hour"`

	SecretMonth    float64 `json:"secret_month"`
	SecretCall     float64 `json:"secret_call"`
	MetricMonth    float64 `json:"metric_month"`
	AlarmMonth     float64 `json:"alarm_month"`
	DashboardMonth float64 `json:"dashboard_month"`
	LogGB          float64 `json:"log_gb"`
	Trace          float64 `json:"trace"`

	S3Put     float64 `json:"s3_put"`
	S3Get     float64 `json:"s3_get"`
	S3GBMonth float64 `json:"s3_gb_month"`
}

// ReadPrices reads a file such as terraform/modules/prices.json.
func ReadPrices(path string) (p Prices, err error) {
	err = readJSON(path, &p)
	return p, err
}

// ReadTraffic returns the loads of a report by name. It refuses a report that lacks a measurement,
// which would be priced as free.
func ReadTraffic(path string) (map[string]traffic.Load, error) {
	var report traffic.Report
	if err := readJSON(path, &report); err != nil {
		return nil, err
	}
	loads := map[string]traffic.Load{}
	for _, load := range report.Loads {
		loads[load.Name] = load
	}
	for _, name := range []string{traffic.Token, traffic.ThreeTokens, traffic.SixTokens, traffic.Small, traffic.Large} {
		if !complete(loads[name]) {
			return nil, fmt.Errorf("%s lacks bytes, packets or CPU of the load %q", path, name)
		}
	}
	return loads, nil
}

func complete(load traffic.Load) bool {
	for _, flow := range []traffic.Flow{load.Append.Up, load.Append.Down, load.SSE.Down, load.SSEGzip.Down} {
		if flow.Bytes <= 0 || flow.Packets <= 0 {
			return false
		}
	}
	for _, between := range load.Between {
		if between.Bytes <= 0 || between.CPU <= 0 {
			return false
		}
	}
	return load.Payload > 0 && len(load.Between) > 0
}

func readJSON(path string, value any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, value); err != nil {
		return fmt.Errorf("parse %s: %w", path, err)
	}
	return nil
}
