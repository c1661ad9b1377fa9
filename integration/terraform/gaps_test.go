package terraform_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// This file has all that the account answers differently from moto.

// setQuota sets the account's vCPU quota. moto has no quotas of EC2.
func (a *account) setQuota(vcpus int) {
	quota := fmt.Sprintf(`{"ServiceCode": "ec2", "QuotaCode": "L-1216C47A", "QuotaArn": "arn:aws:servicequotas:::ec2/L-1216C47A", "Value": %d}`, vcpus)
	for _, action := range []string{"GetServiceQuota", "GetAWSDefaultServiceQuota"} {
		a.override(action, func() string { return `{"Quota": ` + quota + `}` })
	}
}

// failFirstLaunches has every Auto Scaling group report a launch that has just failed. The groups
// get their machines all the same, as after a retry.
func (a *account) failFirstLaunches() {
	a.override("DescribeScalingActivities", func() string {
		return `<DescribeScalingActivitiesResponse><DescribeScalingActivitiesResult><Activities><member>` +
			`<ActivityId>1</ActivityId><StatusCode>Failed</StatusCode><Progress>100</Progress>` +
			`<StatusMessage>We currently do not have sufficient capacity.</StatusMessage>` +
			`<StartTime>` + time.Now().Add(time.Second).UTC().Format(time.RFC3339) + `</StartTime>` +
			`</member></Activities></DescribeScalingActivitiesResult></DescribeScalingActivitiesResponse>`
	})
}

// publishImage makes an image the newest Amazon Linux.
func (a *account) publishImage(id string) {
	a.override("GetParameter", func() string {
		return fmt.Sprintf(`{"Parameter": {"Name": "image", "Type": "String", "Value": %q, "Version": 2}}`, id)
	})
}

// offerIn has these zones offer every instance type.
func (a *account) offerIn(zones ...string) {
	var items string
	for _, zone := range zones {
		items += "<item><instanceType>m8gd.large</instanceType><locationType>availability-zone</locationType><location>" + zone + "</location></item>"
	}
	a.override("DescribeInstanceTypeOfferings", func() string {
		return "<DescribeInstanceTypeOfferingsResponse><instanceTypeOfferingSet>" + items + "</instanceTypeOfferingSet></DescribeInstanceTypeOfferingsResponse>"
	})
}

// tagScalableTargets answers with the examples' default tag. Application Auto Scaling has no tags
// in moto.
func (a *account) tagScalableTargets() {
	a.override("AnyScaleFrontendService.ListTagsForResource", func() string { return `{"Tags": {"Cluster": "ursula"}}` })
}

// tagNewBucket sets the tags of a CreateBucket request, which moto ignores.
func (a *account) tagNewBucket(path string, request []byte) {
	tags := regexp.MustCompile(`(?s)<CreateBucketConfiguration.*<Tags>(.*)</Tags>`).FindSubmatch(request)
	if tags == nil {
		return
	}
	body := strings.NewReader("<Tagging><TagSet>" + string(tags[1]) + "</TagSet></Tagging>")
	r, err := http.NewRequest(http.MethodPut, a.moto.String()+path+"?tagging", body)
	if err != nil {
		a.t.Error(err)
		return
	}
	r.Header.Set("Authorization", authorization("s3"))
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		a.t.Error(err)
		return
	}
	response.Body.Close()
}

// keepPolicy stores the bucket's policy in moto's place. The policy denies requests without TLS,
// and moto, which ignores the condition, would deny all reads.
func (a *account) keepPolicy(w http.ResponseWriter, method string, body []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case method != http.MethodGet:
		a.policy = body
		w.WriteHeader(http.StatusNoContent)
	case len(a.policy) == 0:
		http.Error(w, "<Error><Code>NoSuchBucketPolicy</Code></Error>", http.StatusNotFound)
	default:
		_, _ = w.Write(a.policy)
	}
}

// complete returns a response of moto with what it lacks, or nil if it lacks nothing.
func (a *account) complete(action string, request, response []byte) []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch action {
	case "CreateService":
		_ = json.Unmarshal(request, &a.service)
	case "DescribeServices":
		return completeServices(response, a.service)
	case "CreateAutoScalingGroup": // moto forgets the maintenance policy
		form, _ := url.ParseQuery(string(request))
		a.upkeep = fmt.Sprintf("<InstanceMaintenancePolicy><MinHealthyPercentage>%s</MinHealthyPercentage><MaxHealthyPercentage>%s</MaxHealthyPercentage></InstanceMaintenancePolicy>",
			form.Get("InstanceMaintenancePolicy.MinHealthyPercentage"), form.Get("InstanceMaintenancePolicy.MaxHealthyPercentage"))
	case "DescribeAutoScalingGroups":
		return []byte(strings.ReplaceAll(string(response), "<MinSize>", a.upkeep+"<MinSize>"))
	case "DescribeLaunchTemplateVersions":
		// moto mixes the template's own tags into those for its machines.
		return regexp.MustCompile(`(?s)<item>\s*<resourceType>launch-template</resourceType>.*?</tagSet>\s*</item>`).ReplaceAll(response, nil)
	}
	return nil
}

// completeServices adds the settings that moto forgets of an ECS service. It also removes the time
// of the deployment: the provider then counts the tasks, and does not call ListServiceDeployments,
// which moto lacks.
func completeServices(response []byte, created map[string]any) []byte {
	var described struct {
		Services []map[string]any `json:"services"`
		Failures []any            `json:"failures"`
	}
	if json.Unmarshal(response, &described) != nil || len(described.Services) == 0 {
		return nil
	}
	for _, service := range described.Services {
		for _, setting := range []string{"deploymentConfiguration", "healthCheckGracePeriodSeconds"} {
			service[setting] = created[setting]
		}
		deployments, _ := service["deployments"].([]any)
		for _, deployment := range deployments {
			delete(deployment.(map[string]any), "createdAt")
		}
	}
	completed, _ := json.Marshal(described)
	return completed
}
