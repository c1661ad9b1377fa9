output "role_arn" {
  description = "Role of the task, which the policy of a bucket in another account must name."
  value       = aws_iam_role.this["run"].arn
}

output "run_command" {
  description = "Command of the AWS CLI that starts a copy now."
  value = join(" ", [
    "aws ecs run-task --region ${data.aws_region.here.region} --launch-type FARGATE",
    "--cluster ${local.name} --task-definition ${local.name}",
    "--network-configuration",
    "'awsvpcConfiguration={subnets=[${join(",", var.subnet_ids)}],securityGroups=[${aws_security_group.this.id}],assignPublicIp=ENABLED}'",
  ])
}
